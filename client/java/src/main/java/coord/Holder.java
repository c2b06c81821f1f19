package coord;

import coord.CoordException.Outcome;

/** Runs the work of a granted claim. Afterwards it releases the lock, or reports the attempt. */
final class Holder {
  private static final int REASON_CHARS_MAX = 256;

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
      if (hold.isHeld() && hold.stopped() == null) work.run(hold);
    } catch (Throwable e) {
      failure = e;
    }
    boolean ownInterrupt = hold.end();
    // The release must be sent even if the thread is interrupted.
    boolean interrupted = Thread.interrupted();
    CoordException error;
    try {
      error = finish(hold, interrupted);
    } finally {
      if (interrupted) Thread.currentThread().interrupt();
    }
    if (failure instanceof Error fatal) throw fatal;
    if (error != null) {
      if (failure instanceof InterruptedException && !ownInterrupt) {
        Thread.currentThread().interrupt();  // the error replaces the caller's own interrupt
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
      Object reason = stop != null ? stop.getMessage() : failure != null ? failure
          : interrupted ? "interrupted" : null;
      loss = report(run, reason == null ? null : reason.toString());
    } else if (loss == null) {
      loss = release(hold);
    } else if (claim.terms.arguments.containsKey("delay")) {
      sessions.abandon(claim.handBack());  // closing the session would skip the delay
    }
    if (loss != null) return new LockLostException(claim.name, loss, failure);
    return stop == null ? null
        : new CoordException(stop.code(), Outcome.UNKNOWN, stop.getMessage(), failure);
  }

  /** Returns the loss that the release reveals, or null. If it fails, closing the claim releases. */
  private CoordException release(Hold hold) {
    Request request = claim.kind.lock("DELETE", claim.name).with("session", claim.session.id)
        .with("token", hold.token()).numbered(claim.session);
    var call = new Call(cluster, cluster.lanes.releases, request);
    try {
      call.run(Clock.now() + cluster.timeout);
      sessions.reuse(claim.handBack());
    } catch (CoordException e) {
      if (e.is("lockNotHeld", "staleToken") || e.endedSession() && call.wasAlone()) return e;
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
    return null;
  }

  /**
   * Records the attempt, as done if the reason is null. Returns the loss that this reveals, or null.
   * The request has no number, because it can be repeated after its session has ended.
   */
  private CoordException report(Job.Run run, String reason) {
    Request request = new Request("PUT", "/v1/jobs/").with("name", claim.name)
        .with("session", claim.session.id).with("token", run.token()).with("id", run.id())
        .with("outcome", reason == null ? "done" : "failed").with("reason", shortened(reason));
    // An outage does not count against the TTL, so waiting it out saves a second attempt.
    long limit = Clock.now() + (reason != null ? cluster.timeout
        : Math.max(claim.terms.maxWait, claim.session.timers.ttl()));
    CoordException error;
    try {
      do {
        try {
          new Call(cluster, cluster.lanes.releases, request)
              .run(Math.min(limit, Clock.now() + cluster.timeout));
          return null;
        } catch (CoordException e) {
          if (e.is("lockNotHeld", "staleToken") || e.endedSession()) return e;
          if (!e.isTemporary(true) && e.outcome() == Outcome.NOT_APPLIED && !e.is("cancelled")) {
            return e;
          }
          error = e;
        }
        Thread.sleep(Session.Timers.retryPause());
      } while (error.isTemporary(true) && Clock.now() < limit);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      error = new CoordException("cancelled", "the thread was interrupted");
    }
    sessions.end(claim.handBack(), request);
    if (reason != null) return null;
    throw new CoordException(error.code(), Outcome.UNKNOWN,
        "the work is complete, but its report is unconfirmed: " + error.getMessage(), error);
  }

  private static String shortened(String reason) {
    return reason == null ? null
        : reason.substring(0, Math.min(reason.length(), REASON_CHARS_MAX)).replace('\0', ' ');
  }

  /** The cast is erased, so the caller gets whatever the work has thrown. */
  @SuppressWarnings("unchecked")
  private static <E extends Throwable> void rethrow(Throwable thrown) throws E {
    throw (E) thrown;
  }
}
