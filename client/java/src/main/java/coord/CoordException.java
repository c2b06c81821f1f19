package coord;

import java.util.Set;

/** A failed call. Decide by its outcome and its code, because the message may change. */
public class CoordException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private static final Set<String> TRANSIENT = Set.of("noQuorum", "notLeader", "unreachable",
      "connectionLost", "deadlineExceeded", "overloaded", "shuttingDown", "requestTimeout");

  /** What another attempt can achieve. */
  enum Retry { NEVER, ELSEWHERE, LATER }

  /** The error's code. */
  private final String code;
  /** The write's outcome. */
  private final Outcome outcome;
  transient Retry retry;
  transient long retryAfter;
  /** A member has refused the certificate of a file, which may be replaced. */
  transient boolean awaitsFile;
  /** The response's Coord-Revision, or 0. */
  transient long revision;

  CoordException(String code, Outcome outcome, String message, Throwable cause) {
    super(message, cause);
    this.code = code;
    this.outcome = outcome;
    retry = TRANSIENT.contains(code) ? Retry.LATER : Retry.NEVER;
  }

  CoordException(String code, String message) {
    this(code, Outcome.NOT_APPLIED, message, null);
  }

  /** {@return a code of the manual's page on errors, such as {@code "lockBusy"}} */
  public String code() {
    return code;
  }

  /** {@return whether the write took effect} */
  public Outcome outcome() {
    return outcome;
  }

  @Override
  public String toString() {
    return super.toString() + " (" + code + ", " + outcome + ")";
  }

  static CoordException closed() {
    return new CoordException("cancelled", "the client is closed");
  }

  /** Returns a copy with the stack of the current thread. */
  CoordException with(Outcome overall) {
    var copy = new CoordException(code, overall, getMessage(), getCause());
    copy.retry = retry;
    copy.retryAfter = retryAfter;
    copy.awaitsFile = awaitsFile;
    copy.revision = revision;
    return copy;
  }

  CoordException retry(Retry how) {
    retry = how;
    return this;
  }

  boolean is(String... codes) {
    return Set.of(codes).contains(code);
  }

  boolean endedSession() {
    return is("sessionExpired", "leaseNotFound");
  }

  boolean isLoss() {
    return endedSession() || is("lockNotHeld", "staleToken");
  }

  /**
   * Whether waiting can mend the error, by the table in client/docs/contract.md. The settings are
   * proven if the same request has succeeded before.
   */
  boolean isTemporary(boolean proven) {
    return retry == Retry.LATER || endedSession() || is("lockCancelled", "storageFull")
        || proven && !is("wrongCluster")
            && (retry == Retry.ELSEWHERE || awaitsFile || is("unsupported", "internal"));
  }

  /** Whether a failed write took effect. It covers all attempts that the client has made. */
  public enum Outcome {
    /** The write was not applied, and never will be. */
    NOT_APPLIED,
    /** The write was applied, but its result is unavailable. */
    APPLIED,
    /** The write may have been applied, or may still be. Repeat it only if that does no harm. */
    UNKNOWN
  }
}
