// Jobs: a claim on the lock with the job's name, which ends with a report. The rules are in client/docs/jobs.md.

import { Claim } from "./claim";
import { asCoordError, asLoss, CoordError, describe, hasCode, invalid, LockLostError, VERDICTS } from "./errors";
import { type Holds, type Settled, type Work } from "./hold";
import type { Session, Sessions } from "./sessions";
import { milliseconds } from "./settings";
import { pause, RETRY_PAUSE_MS, throwIfAborted, within } from "./timing";
import type { Request } from "./transport";
import type { JobOptions, Run, RunResult } from "./types";
import { encodeJson, textOf } from "./wire";

const REASON_LENGTH_MAX = 256;
/** These codes would suggest that the work has not run. */
const REFUSALS = ["unauthenticated", "permissionDenied", "overloaded", "quotaExceeded", "storageFull"];

export async function runOnce<T>(sessions: Sessions, holds: Holds, name: string, work: Work<Run, T>,
  { retry = true, maxTime = Infinity, ...terms }: JobOptions = {}): Promise<RunResult<T>> {
  if (terms.id === "" || (terms.id === undefined) === (terms.window === undefined)) {
    throw invalid("runOnce needs either an id that is not empty, or a window");
  }
  const maxMs = milliseconds("maxTime", maxTime, 1);
  const claim = new Claim(sessions, "job", name, { ...terms, noRetry: !retry });
  const granted = await claim.acquire().catch((error) => {
    if (claim.run?.outcome !== "done") throw error;
  });
  if (!granted) return { ran: false };
  const { session, token } = granted, { id, key, attempts } = claim.run!, stop = new AbortController();
  const overdue = new CoordError("deadlineExceeded", `the attempt at the job "${name}" took more than ${maxMs} ms`);
  void pause(within(maxMs, stop.signal)).then(() => stop.abort(overdue));
  const settled = await holds.run(claim, session, token, async (lock) => {
    try {
      const value = await work(Object.assign(lock, { id: textOf(id), key, attempt: attempts }));
      throwIfAborted([stop.signal]);  // it may have stopped halfway
      return value;
    } catch (error) {
      if (stop.signal.reason !== overdue || error === overdue) throw error;
      throw new CoordError(overdue.code, overdue.message, "notApplied", error);
    }
  }, stop);
  await report(claim, session, token, settled);
  if ("error" in settled) throw settled.error;
  return { ran: true, value: settled.value };
}

// The report has no number, so that a repetition gets its result after the session has ended. An outage does not
// count against the TTL, so the report of a success can still prevent a second attempt much later.
async function report(claim: Claim, session: Session, token: bigint, settled: Settled<unknown>): Promise<void> {
  const { sessions, name } = claim, { cluster } = sessions, failed = "error" in settled;
  const reason = failed ? describe(settled.error).slice(0, REASON_LENGTH_MAX) : undefined;
  const fields = { name, session: session.id, token, id: claim.run?.id, outcome: failed ? "failed" : "done", reason };
  const request: Request = { method: "PUT", path: "jobs/", body: encodeJson(fields), lane: "release" };
  for (const began = performance.now(); ; await pause(within(RETRY_PAUSE_MS))) {
    try {
      await cluster.call(request, within(cluster.settings.timeout, sessions.closing));
      return sessions.put(session);
    } catch (thrown) {
      const error = asCoordError(thrown);
      const deadline = began + Math.max(hasCode(error, "unauthenticated") ? 0 : claim.wait, session.ttl);
      if (!failed && cluster.mayPass(error) && !claim.signal?.aborted && performance.now() < deadline) continue;
      void sessions.withdraw(session);
      if (failed) return;  // a repeated report of a failure is refused once the next attempt has begun
      if (hasCode(error, ...VERDICTS)) throw asLoss(error);
      const message = `cannot record the job "${name}" as done: ${error.message}`;
      if (hasCode(error, ...REFUSALS)) throw new LockLostError("lockNotHeld", message, error.outcome);
      throw new CoordError(error.code, message, error.outcome);
    }
  }
}
