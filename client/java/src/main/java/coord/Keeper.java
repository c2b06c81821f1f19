package coord;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;

/**
 * The thread that keeps all deadlines and starts the renewals, and the order of a shutdown.
 *
 * <p>It runs no code of the application and no I/O. It polls, because no timer of the JVM counts
 * suspend. Renewals that fall due within one tick share a request.
 */
final class Keeper {
  private static final long TICK = 50;
  private static final long IDLE_TICK = 1000;
  private static final long SPARE_CHECK = 4000;
  private static final long LOG_INTERVAL = 10_000;

  final Cluster cluster;
  final Sessions sessions;
  final long defaultTtl;
  /** The claims that wait, work or release. */
  final Set<Claim> claims = ConcurrentHashMap.newKeySet();
  /** For each thread that runs a shard's work, the one that has called join. */
  final Map<Thread, Thread> shardThreads = new ConcurrentHashMap<>();
  // The queues of claims. Renewals, waits and watches pass them by, and Store has its own.
  final Call.Lane sessionLane = new Call.Lane(16);
  final Call.Lane lockLane = new Call.Lane(16);
  final Call.Lane releaseLane = new Call.Lane(16);
  private final CountDownLatch closing = new CountDownLatch(1);
  /** The threads that have closed the client inside a work, and those that wait for them in join. */
  private final Set<Thread> closingWorks = ConcurrentHashMap.newKeySet();
  private final AtomicBoolean closesInBackground = new AtomicBoolean();
  private final Thread thread;
  private volatile boolean asleep;
  private volatile long spareDueAt;
  private volatile long tokenDueAt;
  private volatile long logDueAt;

  Keeper(Settings settings) {
    cluster = new Cluster(settings, this::wake);
    defaultTtl = settings.ttl;
    thread = cluster.threads.create("keeper", this::run);
    sessions = new Sessions(cluster, this::wake);
    thread.start();
  }

  boolean isClosing() {
    return closing.getCount() == 0;
  }

  /** Sleeps, unless the client is closed meanwhile. */
  void pause(long millis) throws InterruptedException {
    closing.await(millis, TimeUnit.MILLISECONDS);
  }

  /** Pauses before a retry that may go on forever, and logs the error unless another was just logged. */
  void pauseAfter(CoordException error, String activity, long millis) throws InterruptedException {
    if (Clock.now() >= logDueAt) {
      logDueAt = Clock.now() + LOG_INTERVAL;
      cluster.threads.warn("retrying " + activity + ": " + error, null);
    }
    Thread.sleep(millis);
  }

  /** Stops all work, and gives it and then the releases one timeout each. */
  void close() {
    closing.countDown();
    if (busyThreads().anyMatch(each -> each == Thread.currentThread())) {
      closeInsideWork();
      return;
    }
    boolean interrupted = Thread.interrupted();  // a pool's shutdownNow must not skip the releases
    try {
      long deadline = Clock.now() + cluster.timeout;
      while (!claims.isEmpty() && Clock.now() < deadline) Thread.sleep(10);
      sessions.trim(Clock.NEVER);
      cluster.threads.finishClosers(cluster.timeout);
    } catch (InterruptedException e) {
      interrupted = true;
    }
    sessions.live.forEach(each -> each.lose(CoordException.closed()));
    cluster.close();
    LockSupport.unpark(thread);
    try {
      cluster.threads.close();
    } catch (InterruptedException e) {
      interrupted = true;
    }
    if (interrupted) Thread.currentThread().interrupt();
  }

  /** Waits only for the other works. The caller's grant is released after its work, and the client ends after that. */
  private void closeInsideWork() {
    for (Thread each = Thread.currentThread(); each != null; each = shardThreads.get(each)) closingWorks.add(each);
    Hold own = Nesting.current().innermost(this);
    // Now, or else work that returns before the next tick would count as complete.
    for (Hold each = own; each != null; each = each.outer) each.stop(CoordException.closed());
    boolean interrupted = false;
    long deadline = Clock.now() + cluster.timeout;
    while (!busyThreads().allMatch(closingWorks::contains) && Clock.now() < deadline) {
      interrupted |= Thread.interrupted();  // this work's own stop must not end the wait
      LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(10));
    }
    if (closesInBackground.compareAndSet(false, true)) cluster.threads.create("close", this::close).start();
    if (interrupted) Thread.currentThread().interrupt();
  }

  private Stream<Thread> busyThreads() {
    return Stream.concat(claims.stream().map(each -> each.thread), shardThreads.keySet().stream());
  }

  private void wake() {
    if (asleep) LockSupport.unpark(thread);
  }

  private void run() {
    while (!cluster.isClosed()) {
      try {
        tick(Clock.now());
      } catch (OutOfMemoryError e) {
        // No memory, or no thread could start. The deadlines matter most then, so go on.
      }
      asleep = true;
      if (!sessions.live.isEmpty() || cluster.directory.isInHeadStart()) asleep = false;
      Thread.interrupted();  // or else parking would return at once
      LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(asleep ? IDLE_TICK : TICK));
    }
  }

  private void tick(long now) {
    Map<Race.Flight, List<Session>> due = new HashMap<>();
    for (Session each : sessions.live) {
      Hold hold = each.hold();
      if (hold != null) hold.remind(now);
      if (each.loss() != null) continue;
      if (hold != null && isClosing()) hold.stop(CoordException.closed());
      if (hold != null && now >= hold.stopAt) {
        hold.stop(new CoordException("deadlineExceeded", "the work has exceeded its time limit"));
      }
      Race.Flight flight = each.startRenewal(now);
      if (flight != null) due.computeIfAbsent(flight, key -> new ArrayList<>()).add(each);
    }
    cluster.closeExpired(now);
    due.forEach((flight, all) -> {
      for (int from = 0; from < all.size(); from += Renewal.SESSIONS_MAX) {
        int to = Math.min(all.size(), from + Renewal.SESSIONS_MAX);
        cluster.threads.run(new Renewal(cluster, flight, all.subList(from, to)));
      }
    });
    sessions.trim(now);
    cluster.directory.tick(now);
    cluster.roster.tick(now);
    if (now >= spareDueAt && !sessions.live.isEmpty() && cluster.directory.rotation().size() > 1) {
      spareDueAt = now + Clock.jittered(SPARE_CHECK);
      cluster.threads.run(this::keepSpare);
    }
    if (now >= tokenDueAt && cluster.login.hasGivenToken()) {
      tokenDueAt = now + cluster.timeout + 1000;
      cluster.threads.run(this::extendToken);
    }
  }

  /** Keeps a connection for renewals open at the next member that responds. */
  private void keepSpare() {
    Endpoint current = cluster.directory.current();
    for (Endpoint next : cluster.directory.after(current)) {
      if (next == current) return;
      var flight = new Race.Flight(next, false, Clock.now());
      var route = new Cluster.Route(flight, true, Clock.now() + SPARE_CHECK, () -> true);
      try {
        String id = cluster.transfer(route, new Request("GET", "/livez"), "").cluster();
        if (id != null && id.equals(cluster.identity.id())) return;
      } catch (CoordException ignored) {
        // Try the next address, as a renewal would.
      }
    }
  }

  private void extendToken() {
    var call = new Call(cluster, null, new Request("POST", "/v1/login/renew"));
    try {
      long ttl = call.run(Clock.now() + cluster.timeout).json().number("ttl_ms");
      tokenDueAt = Clock.now() + (ttl > 0 ? ttl / 3 : 60_000);
    } catch (CoordException | InterruptedException ignored) {
      // The keeper repeats it, and the application's next call reports a lasting cause.
    }
  }
}
