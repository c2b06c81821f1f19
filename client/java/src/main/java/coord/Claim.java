package coord;

import coord.CoordException.Outcome;
import java.util.Objects;
import java.util.function.Supplier;

/** One caller's wait for a lock, an election or a job's run. It ends with a grant or with none. */
final class Claim implements AutoCloseable {
  /** Short, because only the end of a poll reveals a member that hangs. */
  private static final long POLL = 2000;
  /** Even a short wait allows this for the first response. */
  private static final long FIRST_RESPONSE = 2000;
  private static final long OVERRUN = 500;

  /** What is claimed. */
  enum Kind {
    LOCK, ELECTION, JOB, GROUP, LEASE;

    /** Returns a request about the lock itself, which for a job has the job's name. */
    Request lock(String method, String name) {
      return new Request(method, this == ELECTION ? "/v1/elections/" : "/v1/locks/").with("name", name);
    }

    boolean sharesNamesWith(Kind other) {
      return this == LOCK || this == JOB ? other == LOCK || other == JOB : this == ELECTION && other == ELECTION;
    }
  }

  final Keeper keeper;
  final Kind kind;
  final String name;
  final Terms<?> terms;
  /** If so it only tries, which a shared lock and a run that is done still pass. */
  final boolean blocksItself;
  /** Null before the first request, and once the session has been handed back. */
  Session session;
  final Thread thread = Thread.currentThread();
  private final Cluster cluster;
  private final long maxWait;
  private final long began = Clock.now();
  /** Whether the claim may have reached the cluster. From then on it waits through any outage. */
  private boolean reached;
  private boolean queued;
  private String blockedBy;
  private String runId;

  Claim(Keeper keeper, Kind kind, String name, Terms<?> terms) {
    this.keeper = keeper;
    this.kind = kind;
    this.name = Objects.requireNonNull(name);
    this.terms = Objects.requireNonNull(terms);
    blocksItself = Nesting.current().blocks(this);
    maxWait = blocksItself ? 0 : terms.maxWait;
    cluster = keeper.cluster;
    keeper.claims.add(this);
  }

  /** Returns the final response. It has a token, unless a job's run needs no attempt. */
  Json acquire() throws InterruptedException {
    Nesting.current().throwIfLost(keeper);
    long waitEnd = began + maxWait;
    long firstEnd = began + (cluster.identity.id() != null && maxWait > 0
        ? FIRST_RESPONSE : cluster.timeout);
    while (true) {
      try {
        Json grant = step(waitEnd, Math.max(waitEnd + OVERRUN, blockedBy == null ? firstEnd : 0));
        if (grant != null) return grant;
      } catch (CoordException e) {
        if (blocksItself && e.is("lockBusy")) {
          throw new CoordException("lockBusy", "a nested call would wait for its own thread, because holds are "
              + "not reentrant: " + e.getMessage());
        }
        if (!recover(e, waitEnd)) throw e.with(Outcome.NOT_APPLIED);  // close withdraws the claim
      }
      if (Clock.now() >= waitEnd && blockedBy != null) {
        throw new CoordException("lockBusy", blockedBy);
      }
    }
  }

  /** In place of acquire for a worker or a lease, which wait for nobody. */
  void open() throws InterruptedException {
    Nesting.current().throwIfLost(keeper);
    if (keeper.isClosing()) throw CoordException.closed();
    takeSession(Clock.now() + cluster.timeout);
  }

  /** Withdraws the wait, or releases a grant, unless the session has been handed back. */
  @Override
  public void close() {
    endSession();
    keeper.claims.remove(this);
  }

  Session handBack() {
    Session own = session;
    session = null;
    queued = false;
    return own;
  }

  /** Makes one request. Returns null if the claim must go on. */
  private Json step(long waitEnd, long limit) throws InterruptedException {
    if (keeper.isClosing()) throw CoordException.closed();
    if (session != null && session.loss() != null) endSession();
    long deadline = Math.min(limit, Clock.now() + cluster.timeout);
    if (session == null) takeSession(deadline);
    long poll = queued ? Math.max(1, Math.min(POLL, waitEnd - Clock.now())) : 0;
    var call = new Call(cluster, queued ? null : keeper.lockLane, request(poll));
    Response response;
    try {
      // A poll's rival must have time for its own wait.
      response = call.run(Math.min(limit, deadline + 2 * poll), keeper::isClosing);
    } catch (CoordException e) {
      reached |= e.outcome() != Outcome.NOT_APPLIED;
      if (e.is("lockBusy") && !reached && call.wasAlone()) keeper.sessions.reuse(handBack());
      throw e;
    }
    reached = true;
    Json reply = response.json();
    if (reply.has("run")) runId = reply.object("run").text("id");
    queued = response.status() == 202;
    if (queued) {
      blockedBy = reply.has("message") ? reply.text("message") : "\"" + name + "\" is taken";
      return null;
    }
    if (!reply.has("token")) return reply;
    // After an outage, work must not start with a lock that is about to be lost.
    while (!session.isFresh() && session.loss() == null && Clock.now() < limit) Thread.sleep(10);
    if (session.loss() == null) return reply;
    if (Clock.now() < waitEnd) return null;
    throw session.loss();
  }

  private Request request(long poll) {
    if (queued && kind != Kind.JOB) {
      return kind.lock("GET", name).with("session", session.id).waiting(poll);
    }
    Request request = terms.arguments.containsKey("names") ? new Request("POST", "/v1/locks")
        : kind != Kind.JOB ? kind.lock("POST", name)
        : new Request("POST", "/v1/jobs/").with("name", name).with("resume", runId)
            .with("elapsed", (Supplier<String>) () -> Clock.now() - began + "ms");
    request.with("session", session.id).json(terms.arguments).numbered(session);
    // The first request only queues, so that it keeps no place in the client's lane.
    return maxWait == 0 ? request : request.waiting(poll).with("keep_place", true);
  }

  /** Returns whether the wait goes on after the error. */
  private boolean recover(CoordException error, long waitEnd) throws InterruptedException {
    boolean ended = error.endedSession();
    if (ended) endSession();
    if (error.is("lockCancelled", "replyDiscarded")) queued = false;
    if (!error.is("replyDiscarded") && !error.isTemporary(reached)) return false;
    if (!reached && !ended) return false;
    if (session == null && error.is("unauthenticated")) return false;  // it has no place to keep
    long left = waitEnd - Clock.now();
    if (left <= 0) {
      // An idle session may have been revoked, which must not fail a single try.
      return blockedBy != null || ended && Clock.now() < began + cluster.timeout;
    }
    keeper.pauseAfter(error, "the wait for \"" + name + "\"", Math.min(Session.Timers.retryPause(), left));
    return true;
  }

  private void takeSession(long deadline) throws InterruptedException {
    long ttl = terms.ttl > 0 ? terms.ttl : keeper.defaultTtl;
    session = keeper.sessions.take(ttl, keeper.sessionLane, deadline, keeper::isClosing);
  }

  private void endSession() {
    if (session != null) keeper.sessions.end(handBack());
  }
}
