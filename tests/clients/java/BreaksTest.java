package coord;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** After a break or a kill, the next holder waits until the former one lets go. The TTL does not end that wait. */
@Execution(ExecutionMode.CONCURRENT)
final class BreaksTest extends Support {
  private static final Duration TTL = Duration.ofHours(1);

  private interface Take {
    void run(String name, Duration delay, Client.Work<Hold, RuntimeException> work) throws InterruptedException;
  }

  @Test
  void aLockLetsGoAfterItsWork() throws Exception {
    checkAll((name, delay, work) -> client.lock(name, new LockOptions().ttl(TTL).delay(delay), work));
  }

  @Test
  void aLeaderLetsGoAfterItsWork() throws Exception {
    checkAll((name, delay, work) -> client.lead(name, "", new Lead().ttl(TTL).delay(delay), work));
  }

  @Test
  void aJobLetsGoAfterItsWork() throws Exception {
    checkAll((name, delay, work) -> client.runOnce(name, Job.id("1").ttl(TTL).delay(delay), work::run));
  }

  @Test
  void aWorkerLetsGoAfterItsWork() throws Exception {
    checkAll((name, delay, work) -> client.join(name, "", 1, new Join().ttl(TTL).delay(delay), work::run));
  }

  @Test
  void lettingGoDoesNotSkipTheDelay() throws Exception {
    losing(() -> client.lock(name, new LockOptions().ttl(TTL).delay(Duration.ofMinutes(10)), lock -> {
      breakLock(lock);
      renew(lock);
      assertTrue(delayed().flag("stopping"));
    }));
    eventually(() -> !delayed().flag("stopping"));
  }

  @Test
  void closingTheClientDoesNotLetGoWhileBrokenWorkRuns() throws Exception {
    var own = new Client(new Settings().timeout(Duration.ofSeconds(3)));
    var started = new LinkedBlockingQueue<Hold>();
    var mayEnd = new Semaphore(0);
    start(() -> own.lock(name, new LockOptions().ttl(TTL), lock -> {
      started.add(lock);
      mayEnd.acquireUninterruptibly();
    }));
    Hold broken = started.take();
    breakLock(broken);
    renew(broken);
    own.close();
    assertFalse(client.tryLock(name, lock -> {}));
    mayEnd.release();
  }

  private void checkAll(Take take) throws Exception {
    var cases = new ArrayList<Task>();
    for (boolean kills : List.of(false, true)) {
      for (int delay : List.of(0, 300)) cases.add(start(() -> check(take, name + kills + delay, kills, delay)));
    }
    for (Task each : cases) each.join();
  }

  private void check(Take take, String name, boolean kills, int delay) throws Exception {
    var started = new LinkedBlockingQueue<Hold>();
    var mayEnd = new Semaphore(0);
    Client.Work<Hold, RuntimeException> work = hold -> {
      started.add(hold);
      mayEnd.acquireUninterruptibly();
    };
    start(() -> take.run(name, Duration.ofMillis(delay), work));
    Hold former = started.take();
    start(() -> take.run(name, Duration.ofMillis(delay), work));
    if (kills) {
      call(sessionOf(former).closing().with("kill", true));
    } else {
      breakLock(former);
    }
    renew(former);
    assertNull(started.poll(delay + 300, TimeUnit.MILLISECONDS));
    mayEnd.release(10);
    assertTrue(started.take().token() > former.token());
  }

  /** Reveals the loss, as the renewal that is due in a quarter of an hour would. */
  private static void renew(Hold hold) throws Exception {
    Cluster cluster = hold.keeper.cluster;
    var flight = new Race.Flight(cluster.directory.current(), false, Clock.now());
    for (Session each : hold.keeper.sessions.live) {
      if (holds(each, hold)) start(new Renewal(cluster, flight, List.of(each))::run).end().join();
    }
    while (!hold.isStopped()) Thread.yield();
    Thread.interrupted();
  }

  private static Session sessionOf(Hold hold) {
    return hold.keeper.sessions.live.stream().filter(each -> holds(each, hold)).findAny().orElseThrow();
  }

  /** A shard's session has its worker, whose options are a copy of its own. */
  private static boolean holds(Session session, Hold hold) {
    Hold held = session.hold();
    return held != null && held.terms == hold.terms;
  }

  private Json delayed() {
    return call(Claim.Kind.LOCK.lock("GET", name)).objects("delayed").get(0);
  }
}
