package coord;

import static java.util.stream.Collectors.toMap;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.Map;
import java.util.Queue;
import java.util.StringJoiner;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * A group's worker for one session, by the steps of client/docs/groups.md. It is that session's hold.
 *
 * <p>The thread that has called join takes all decisions: it starts, stops and releases the grants.
 * Meanwhile it runs no code of the application and no I/O, so nothing delays the signal of a break.
 * Three further threads poll the assignment, send the releases, and send the marks.
 */
final class Worker extends Hold {
  private static final long TICK = 100;
  private static final long POLL = 2000;
  /** For how long a grant may wait for the work of the shard's last grant, which was broken. */
  private static final long HUNG_AFTER = 10_000;
  private static final long MARK_REVIEW = 250;
  private static final long MARK_RETRY = 5000;
  /** For how long a failure waits to learn whether a break has caused it. */
  private static final long BREAK_CHECK = 2000;

  /** The worker's shards at one revision, by their numbers. */
  record Assignment(boolean joined, long revision, Map<Integer, Listed> shards) {
    record Listed(long token, boolean wanted) {}

    /** An assignment from before the grant says nothing about it. */
    boolean lacks(Grant grant) {
      Listed listed = shards.get(grant.number);
      return grant.token <= revision && (listed == null || listed.token != grant.token);
    }
  }

  private interface Task {
    void run() throws InterruptedException;
  }

  final Claim claim;
  final long ttl;
  private final Join.Loop loop;
  private final Session session;
  private final Cluster cluster;
  private final Semaphore news = new Semaphore(0);
  private final Queue<Assignment> assignments = new ConcurrentLinkedQueue<>();
  private final BlockingQueue<Request> handOvers = new LinkedBlockingQueue<>();
  /** The latest grant of each shard, also after its release, because a response may still list it. */
  private final Map<Integer, Grant> grants = new ConcurrentHashMap<>();
  /** The grants whose threads run. A broken one stays here while the next grant waits for it. */
  private final Map<Integer, Grant> running = new HashMap<>();
  private long appliedRevision;
  /** Why all work must stop, once the worker is leaving. */
  private CoordException leaving;
  // The latest check for breaks, under that monitor.
  private final Object checking = new Object();
  private long checkedAt;
  private Assignment checked;

  Worker(Claim claim, Join.Loop loop) {
    super(claim, 0, null);
    this.claim = claim;
    this.loop = loop;
    session = claim.session;
    cluster = keeper.cluster;
    ttl = session.timers.ttl();
  }

  /** Joins, and returns when the worker has left or is lost, and all its work has ended. */
  void serve() throws InterruptedException {
    var helpers = new ArrayList<Thread>();
    attach(this);
    try {
      if (insist(request("POST").json(terms.arguments), keeper.lockLane, loop::isEnding) != null) {
        loop.proven = true;
        helpers.add(startHelper(this::follow));
        helpers.add(startHelper(this::handOver));
        if (loop.options.onError != null) helpers.add(startHelper(this::sendMarks));
        supervise();
      }
    } catch (InterruptedException e) {
      loop.interrupted = true;
    } catch (CoordException e) {
      loop.fail(e, "a request");
    } finally {
      helpers.forEach(Thread::interrupt);
      attach(null);
    }
    closeSession();
  }

  void wake() {
    news.release();
  }

  /** Asks the cluster, because a refused write can precede the signal. Many failures share one request. */
  boolean wasBroken(Grant grant) {
    long failedAt = Clock.now();
    synchronized (checking) {
      if (checkedAt <= failedAt) {
        checkedAt = Clock.now();
        try {
          checked = accept(new Call(cluster, null, request("GET")).run(checkedAt + BREAK_CHECK).json());
        } catch (CoordException | InterruptedException ignored) {
          // The failure counts.
        }
      }
      return checked != null && checked.lacks(grant);
    }
  }

  /** The caller's thread is not interrupted, so that the caller's own interrupt is never mistaken. */
  @Override
  void stop(CoordException cause) {
    wake();
  }

  /** It does not wait for the caller's thread, which may be a virtual one that gets no carrier. */
  @Override
  void lose(CoordException cause) {
    super.lose(cause);
    start(() -> grants.values().forEach(each -> each.lose(cause)));
  }

  @Override
  String describe() {
    return "the worker in " + super.describe();
  }

  /** Nothing may end it early, because closing the session releases the shards whose work still runs. */
  private void supervise() {
    while (true) {
      try {
        if (!step()) return;
        news.tryAcquire(TICK, TimeUnit.MILLISECONDS);
        news.drainPermits();
      } catch (InterruptedException e) {
        loop.interrupted = true;
      } catch (OutOfMemoryError e) {
        loop.fail(e, "the JVM");  // such as at the limit of threads; the other workers must take over
      }
    }
  }

  /** Brings all grants up to date. Returns false when the session has no further use. */
  private boolean step() {
    for (Assignment next = assignments.poll(); next != null; next = assignments.poll()) apply(next);
    if (loop.isEnding()) leave("the worker is leaving");
    CoordException loss = session.loss();
    if (loss == null && !isHeld()) loss = new CoordException("lockNotHeld", "an enclosing hold is lost");
    long now = Clock.now();
    running.values().removeIf(each -> each.done);
    running.values().forEach(each -> each.remind(now));
    for (Grant each : grants.values()) {
      if (loss != null) each.lose(loss);
      if (leaving != null) each.stop(leaving);
      if (!each.isStopped() && !each.started) start(each, now);
    }
    if (handOvers.isEmpty()) release();  // or else the next request gathers more
    return leaving == null && loss == null || !running.isEmpty();
  }

  /** Also releases a broken shard, because the next owner waits for that. A lost session sends nothing. */
  private void release() {
    var pairs = new StringJoiner(",");
    for (Grant each : grants.values()) {
      if (each.isStopped() && !each.released && running.get(each.number) != each) {
        each.released = true;
        pairs.add(each.number + ":" + each.token);
      }
    }
    if (pairs.length() > 0) handOvers.add(request("PUT").json(Map.of("release", pairs.toString())));
  }

  private void apply(Assignment assignment) {
    if (assignment.revision < appliedRevision) return;  // a poll and a check have overtaken each other
    appliedRevision = assignment.revision;
    var taken = new CoordException("lockNotHeld", "the shard was broken, or its session has ended");
    grants.values().stream().filter(assignment::lacks).forEach(each -> each.lose(taken));
    assignment.shards.forEach((number, listed) -> {
      Grant grant = grants.compute(number, (key, old) ->
          old != null && old.token >= listed.token ? old : new Grant(this, loop, number, listed.token));
      if (listed.wanted && !grant.isStopped()) grant.stop(new CoordException("cancelled", "the shard is wanted back"));
    });
    if (assignment.joined || leaving != null) return;
    session.revoke(new CoordException("sessionExpired", "its session ended"));
  }

  /** The announcement precedes the releases, or else the shards would come back. */
  private void leave(String why) {
    if (leaving != null) return;
    leaving = new CoordException("cancelled", why);
    handOvers.add(request("DELETE"));
  }

  private void start(Grant grant, long now) {
    if (running.containsKey(grant.number)) {
      if (now < grant.grantedAt + HUNG_AFTER) return;
      if (loop.options.onError != null) {
        grant.mark(Grant.Mark.HUNG);
      } else {
        leave(describe() + " leaves until the earlier work of shard " + grant.number + " has ended");
        cluster.threads.warn(leaving.getMessage(), null);
      }
    } else if (session.isFresh()) {  // or else the work might be stopped at once
      grant.started = true;
      grant.mark(Grant.Mark.NONE);
      Thread thread = cluster.threads.create("shard-" + name() + "-" + grant.number, grant);
      thread.setContextClassLoader(Thread.currentThread().getContextClassLoader());
      thread.start();
      running.put(grant.number, grant);
    }
  }

  private Thread startHelper(Task task) {
    Thread thread = cluster.threads.create("group", () -> {
      try {
        task.run();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();  // the session has no further use
      } catch (RuntimeException | Error e) {
        loop.fail(e, "a request");
      }
    });
    thread.start();
    return thread;
  }

  /** Versions have no order, so one poll runs at a time. A member that is cut off fails only the next one. */
  private void follow() throws InterruptedException {
    Request poll = request("GET");
    for (Json reply = insist(poll, null, () -> false); reply != null; reply = insist(poll, null, () -> false)) {
      if (!accept(reply).joined) return;
      poll = request("GET").with("version", reply.text("version")).waiting(Math.max(1000, Math.min(POLL, ttl / 4)));
    }
  }

  /** Passes a response to the worker's own thread. */
  Assignment accept(Json reply) {
    var assignment = new Assignment(reply.flag("joined"), reply.number("revision"),
        reply.objects("shards").stream().collect(toMap(each -> (int) each.number("number"),
            each -> new Assignment.Listed(each.number("token"), each.flag("wanted")))));
    assignments.add(assignment);
    confirmed = assignment.revision;
    wake();
    return assignment;
  }

  private void handOver() throws InterruptedException {
    while (true) insist(handOvers.take(), keeper.releaseLane, () -> false);
  }

  /** Runs beside the releases, which a mark must not delay. No error here ends the worker. */
  private void sendMarks() throws InterruptedException {
    while (true) {
      Thread.sleep(MARK_REVIEW);
      try {
        for (Grant each : grants.values()) sendMark(each);
      } catch (CoordException e) {
        keeper.pauseAfter(e, "a mark of " + describe(), MARK_RETRY);
      }
    }
  }

  private void sendMark(Grant grant) throws InterruptedException {
    Grant.Mark due = grant.mark();
    if (due.equals(grant.shown) || grant.loss != null) return;
    grant.shown = null;
    Request request = request("PUT")
        .json(Map.of("mark", due.kind(), "shard", grant.number, "token", grant.token, "reason", due.reason()));
    new Call(cluster, null, request).run(Clock.now() + cluster.timeout);
    grant.shown = due;
  }

  /** Each of a worker's requests is safe to repeat. Returns null if it is given up, or the session is lost. */
  private Json insist(Request request, Call.Lane lane, BooleanSupplier givenUp) throws InterruptedException {
    BooleanSupplier needless = () -> session.loss() != null || givenUp.getAsBoolean();
    while (!needless.getAsBoolean()) {
      try {
        return new Call(cluster, lane, request).run(Clock.now() + 2 * request.wait + cluster.timeout, needless).json();
      } catch (CoordException e) {
        if (e.endedSession()) session.revoke(e);
        if (!needless.getAsBoolean()) loop.outlast(e);
      }
    }
    return null;
  }

  /** That releases the last shards. The next worker waits for it, or else the shards would move twice. */
  private void closeSession() throws InterruptedException {
    boolean settled = session.mustExpire(terms);
    while (!settled) {
      try {
        new Call(cluster, keeper.releaseLane, session.closing()).run(Clock.now() + cluster.timeout);
        settled = true;
      } catch (CoordException e) {
        settled = e.endedSession();
        if (!settled && (loop.isEnding() || !e.isTemporary(true))) return;  // the claim goes on in the background
        if (!settled) loop.outlast(e);
      }
    }
    keeper.sessions.abandon(claim.handBack());
  }

  Request request(String method) {
    return new Request(method, "/v1/groups/").with("name", name()).with("session", session.id);
  }
}
