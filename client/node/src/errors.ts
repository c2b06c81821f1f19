// Errors, and which of them a retry can mend. client/docs/errors.md explains the codes.

/** Whether a failed write has taken effect, over all its attempts. */
export type Outcome = "notApplied" | "applied" | "unknown";

/** The failure of a call. */
export class CoordError extends Error {
  override name = "CoordError";
  /** The cause, such as `lockBusy` or `noQuorum`. */
  readonly code: string;
  readonly outcome: Outcome;

  constructor(code: string, message: string, outcome: Outcome = "notApplied", cause?: unknown) {
    super(message, cause === undefined ? {} : { cause });
    this.code = code;
    this.outcome = outcome;
  }
}

/** The loss of a lock, a leadership or a job's attempt. If the work has failed too, its error is the `cause`. */
export class LockLostError extends CoordError {
  override name = "LockLostError";
}

/** A member's refusal of the name by which it was reached. Despite its code, it is no verdict on the user's rights. */
export class HostRefusal extends CoordError {}

export const TRANSIENT = ["notLeader", "noQuorum", "deadlineExceeded", "overloaded", "shuttingDown", "unreachable",
  "connectionLost", "requestTimeout"];
/** Faults of one address, which are wrong settings if all addresses have them. */
export const LOCAL = ["tls", "unsupported", "internal"];
export const SESSION_ENDED = ["sessionExpired", "leaseNotFound"];
/** Results of applying a write. The session stores them, so no earlier attempt can have had another. */
export const VERDICTS = ["leaseNotFound", "lockBusy", "lockModeMismatch", "lockNotFound", "lockNotHeld", "staleToken",
  "keyNotFound", "notANumber", "numberOverflow"];

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof CoordError && codes.includes(error.code);
}

/** A handler of rejections, which turns these codes into `undefined`. */
export function except(...codes: string[]): (error: unknown) => undefined {
  return (error) => {
    if (!hasCode(error, ...codes)) throw error;
  };
}

export function asCoordError(error: unknown): CoordError {
  return error instanceof CoordError ? error : new CoordError("internal", describe(error), "unknown", error);
}

export function withOutcome(error: CoordError, outcome: Outcome): CoordError {
  const kind = error instanceof LockLostError ? LockLostError : CoordError;
  return error.outcome === outcome ? error : new kind(error.code, error.message, outcome, error.cause);
}

export function asLoss(error: CoordError, cause?: unknown): LockLostError {
  return new LockLostError(error.code, error.message, error.outcome, cause);
}

/** The error of a call that this signal has ended. */
export function cancellation(signal: AbortSignal): CoordError {
  const reason: unknown = signal.reason;
  if (reason instanceof CoordError) return withOutcome(reason, "notApplied");
  return new CoordError("cancelled", "the call was cancelled", "notApplied", reason);
}

export function timeout(): CoordError {
  return new CoordError("deadlineExceeded", "the call timed out");
}

export function invalid(message: string): CoordError {
  return new CoordError("invalidArgument", message);
}

/** Never throws, whatever a work has thrown. */
export function describe(error: unknown): string {
  try {
    return error instanceof AggregateError ? error.errors.join("; ") : String(error);
  } catch {
    return "an error without a text";
  }
}

export function ignore(): undefined {}
