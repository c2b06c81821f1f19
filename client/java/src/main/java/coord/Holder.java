package coord;

import coord.CoordException.Outcome;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;

/** Runs the work of a granted claim. Afterwards it releases the lock, or reports the attempt. */
final class Holder {
  private static final int REASON_CHARS_MAX = 256;
  /** Causes can form a cycle. */
  private static final int CAUSES_MAX = 32;

  private final Claim claim;
  private final Cluster cluster;
  private final Sessions sessions;
  /** What the work threw, or null. */
  private Throwable failure;
  private CoordException loss;

  Holder(Claim claim) {
    this.claim = claim;
    cluster = claim.keeper.cluster;
    sessions = claim.keeper.sessions;
  }

  <H extends Hold, E extends Exception> void run(H hold, Client.Work<H, E> work)
      throws E, InterruptedException {
    hold.begin();
    try {
      if (claim.keeper.isClosing()) hold.stop(CoordException.closed());
      if (claim.session.loss() == null && hold.stopped() == null) work.run(hold);
    } catch (Throwable e) {
      failure = e;
    }
    boolean ownInterrupt = hold.end();
    // The release must be sent even if the thread is interrupted. If the work has swallowed the
    // interrupt of an enclosing hold, that hold's work must still get it.
    boolean interrupted = Thread.interrupted()
        || hold.isStoppedFromOutside() && !(failure instanceof InterruptedException);
    CoordException error;
    try {
      error = finish(hold, interrupted);
    } finally {
      if (interrupted) Thread.currentThread().interrupt();
    }
    if (failure instanceof Error fatal) throw fatal;
    if (error != null) {
      if (failure instanceof InterruptedException && !ownInterrupt) {
        Thread.currentThread().interrupt();  // the error replaces an interrupt that was for the caller
      }
      throw error;
    }
    if (failure != null) Holder.<E>rethrow(failure);
    if (interrupted && hold instanceof Job.Run && Thread.interrupted()) throw new InterruptedException();
  }

  boolean wasLost() {
    return loss != null;
  }

  /** Returns the error that replaces the work's own result, or null. */
  private CoordException finish(Hold hold, boolean interrupted) {
    loss = claim.session.loss();
    CoordException stop = hold.stopped();
    if (loss == null && hold instanceof Job.Run run) {
      Object reason = stop != null ? stop.getMessage() : failure != null ? withRootCause(failure)
          : interrupted ? "interrupted" : null;
      loss = reason == null ? recordDone(report(run, Map.of("outcome", "done")))
          : release(report(run, Map.of("outcome", "failed", "reason", shortened(reason.toString()))));
    } else if (loss == null && hold instanceof Lease) {
      loss = release(claim.session.closing());
    } else if (loss == null) {
      loss = release(claim.kind.lock("DELETE", claim.name).with("session", claim.session.id)
          .with("token", hold.token()).numbered(claim.session));
    } else if (claim.session.mustExpire(claim.terms)) {
      sessions.abandon(claim.handBack());
    }
    if (loss != null) return new LockLostException(claim.name, loss, failure);
    return stop == null ? null
        : new CoordException(stop.code(), Outcome.UNKNOWN, stop.getMessage(), failure);
  }

  /** It has no number, so that it can be repeated after its session has ended. */
  private Request report(Job.Run run, Map<String, String> outcome) {
    return new Request("PUT", "/v1/jobs/").with("name", claim.name).with("session", claim.session.id)
        .with("token", run.token()).with("id", run.id()).json(outcome);
  }

  /** Returns the loss that the request reveals, or null. If it fails, closing the claim releases. */
  private CoordException release(Request request) {
    var call = new Call(cluster, claim.keeper.releaseLane, request);
    try {
      call.run(Clock.now() + cluster.timeout);
      if (request.number != null) sessions.reuse(claim.handBack());
    } catch (CoordException e) {
      // A repetition may fail just because an earlier attempt has applied, unless a number prevents that.
      if (e.isLoss() && (call.wasAlone() || request.number != null && !e.endedSession())) return e;
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
    return null;
  }

  /**
   * Returns the loss that the report reveals, or null. An outage does not count against the TTL,
   * so waiting it out saves a second attempt. A refused login does let the session expire.
   */
  private CoordException recordDone(Request report) {
    long ttlEnd = Clock.now() + claim.session.timers.ttl();
    long limit = Math.max(ttlEnd, Clock.now() + claim.terms.maxWait);
    CoordException error;
    try {
      do {
        try {
          new Call(cluster, claim.keeper.releaseLane, report).run(Math.min(limit, Clock.now() + cluster.timeout));
          return null;
        } catch (CoordException e) {
          if (e.isLoss()) return e;
          error = e;
        }
        Thread.sleep(Session.Timers.retryPause());
      } while (error.isTemporary(true) && Clock.now() < (error.is("unauthenticated") ? ttlEnd : limit));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      error = new CoordException("cancelled", "the thread was interrupted");
    }
    String message = "the work is complete, but its report is unconfirmed: " + error.getMessage();
    if (error.is("unauthenticated", "permissionDenied")) return new CoordException("lockNotHeld", message);
    throw new CoordException(error.code(), Outcome.UNKNOWN, message, error);
  }

  /** A framework's wrapper, such as UndeclaredThrowableException, says nothing by itself. */
  private static String withRootCause(Throwable failure) {
    Throwable root = Stream.iterate(failure, Objects::nonNull, Throwable::getCause)
        .limit(CAUSES_MAX).reduce((outer, inner) -> inner).orElseThrow();
    String text = failure.toString();
    if (text.contains(root.toString())) return text;
    return text.substring(0, Math.min(text.length(), REASON_CHARS_MAX / 2)) + "; caused by " + root;
  }

  /** The cut may split a surrogate pair, which a request refuses. */
  private static String shortened(String reason) {
    return reason.substring(0, Math.min(reason.length(), REASON_CHARS_MAX)).replaceAll("[\\x00\\p{Cs}]", " ");
  }

  /** The cast is erased, so the caller gets whatever the work has thrown. */
  @SuppressWarnings("unchecked")
  static <E extends Throwable> void rethrow(Throwable thrown) throws E {
    throw (E) thrown;
  }
}
