package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import coord.CoordException.Outcome;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

/** What depends on real time. A stalled process can fail these tests. */
final class DeadlinesTest extends Support {
  private static final Duration TTL = Duration.ofSeconds(4);

  @Test
  void aLockOutlastsAFullCommonPoolABlockedLogAndStalledResponses() throws Exception {
    var blocker = new Semaphore(0);
    int size = ForkJoinPool.getCommonPoolParallelism();
    var full = new CountDownLatch(size);
    for (int i = 0; i < 2 * size; i++) {
      ForkJoinPool.commonPool().execute(() -> {
        full.countDown();
        blocker.acquireUninterruptibly();
      });
    }
    full.await();
    Logger log = Logger.getLogger("coord");
    var logging = new AtomicBoolean();
    log.setFilter(message -> {
      logging.set(true);
      blocker.acquireUninterruptibly();
      return false;
    });
    try (var relay = new Relay(); var relayed = new Client(relay.settings().ttl(TTL))) {
      relayed.lead(name, "", new Lead().until(logging::get), Support::breakLock);
      relayed.lock(name, lock -> {
        for (int i = 0; i < 2; i++) {
          relay.treat("POST /v1/renew", 2, Relay.Treatment.STALL_HALFWAY);
          Thread.sleep(TTL.toMillis());
        }
        relayed.put(name, "kept", Put.guard(lock));
      });
      blocker.release(1000);
    } finally {
      log.setFilter(null);
    }
  }

  @Test
  void renewalsMayTakeOverAThirdOfTheTtlWithoutAFlood() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings().ttl(TTL))) {
      relay.delayMillis = TTL.toMillis() * 35 / 100;
      relay.treat("POST /v1/renew", Integer.MAX_VALUE, Relay.Treatment.DELAY);
      relayed.lock(name, lock -> Thread.sleep(2 * TTL.toMillis()));
      assertTrue(relay.count("POST /v1/renew") <= 2 * 8000 / 500, "renewals: " + relay.count("POST /v1/renew"));
    }
  }

  @Test
  void silenceStopsTheWorkAtItsDeadlineAndStartsTheDelay() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings().ttl(TTL))) {
      relay.treat("POST /v1/renew", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
      long began = Clock.now();
      assertThrows(LockLostException.class,
          () -> relayed.lock(name, new LockOptions().delay(Duration.ofHours(1)), lock -> untilInterrupted()));
      assertEquals(3333 + 300, Clock.now() - began, 300);
      eventually(() -> !call(Claim.Kind.LOCK.lock("GET", name)).objects("delayed").isEmpty());
    }
  }

  @Test
  void callsKeepTheirLimitsWhenEveryBodyStalls() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings().timeout(Duration.ofSeconds(1)))) {
      relayed.put(name, "");
      relay.treat("", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
      long began = Clock.now();
      assertEquals(Outcome.UNKNOWN, fails("deadlineExceeded", () -> relayed.put(name, "")).outcome());
      assertEquals(Outcome.NOT_APPLIED, fails("deadlineExceeded", () -> relayed.get(name)).outcome());
      assertEquals(2000, Clock.now() - began, 400);
    }
  }

  @Test
  void closeEndsThreadsAndSocketsThatAreStalled() throws Exception {
    client.close();
    try (var relay = new Relay()) {
      long before = sockets();
      var relayed = new Client(relay.settings().timeout(Duration.ofHours(1)));
      relay.treat("", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
      List<Task> calls = List.of(start(() -> relayed.get(name)), start(relayed.watch(Keys.of(name), 1)::next));
      eventually(() -> relay.count("GET") >= 2);
      relayed.close();
      assertEquals(List.of(), clientThreads());
      calls.forEach(each -> assertEquals("cancelled", each.failure(CoordException.class).code()));
      eventually(() -> sockets() <= before);
    }
  }

  @Test
  void aSpareConnectionIsOpenBeforeItIsNeeded() throws Exception {
    try (var first = new Relay(); var second = new Relay();
        var relayed = new Client(first.settings().endpoints(first.address() + "," + second.address()))) {
      relayed.lock(name, lock -> {
        Relay spare = first.count("POST /v1/locks") > 0 ? second : first;
        eventually(() -> spare.count("GET /livez") > 1);  // the first one has compared the clusters
        spare.close();  // it accepts no further connection
        (spare == first ? second : first).treat("", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
        eventually(() -> spare.count("POST /v1/renew") > 0);
        first.treat("", 0, Relay.Treatment.PASS);
        second.treat("", 0, Relay.Treatment.PASS);
      });
    }
  }

  @Test
  void aReportWaitsForANewLoginOnlyForOneTtl() throws Exception {
    try (var relay = new Relay();
        var relayed = new Client(relay.settings().password("ada", "old").ttl(TTL).timeout(Duration.ofSeconds(1)))) {
      relay.treat("PUT /v1/jobs", Integer.MAX_VALUE, Relay.Treatment.UNAUTHENTICATED);
      long began = Clock.now();
      fails("lockNotHeld", () -> relayed.runOnce(name, Job.id("v1"), run -> {}));
      assertEquals(TTL.toMillis() + 1000, Clock.now() - began, 1000);
    }
  }

  @Test
  void workDoesNotStartWithALockThatIsAboutToBeLost() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings().ttl(TTL))) {
      relay.treat("POST /v1/renew", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
      var waiter = new ArrayList<Task>();
      client.lock(name, lock -> {
        waiter.add(start(() -> relayed.lock(name, inner -> Thread.sleep(1500))));
        Thread.sleep(2700);  // the waiter's session lasts 3333 ms
      });
      waiter.get(0).join();
    }
  }

  @Test
  void closeKeepsTheLockOfWorkThatHasNotReturned() throws Exception {
    var closed = new Client(new Settings().timeout(Duration.ofSeconds(1)));
    var working = new CountDownLatch(1);
    var end = new Semaphore(0);
    Task holder = start(() -> closed.lock(name, lock -> {
      working.countDown();
      end.acquireUninterruptibly();
    }));
    working.await();
    closed.close();
    fails("lockBusy", () -> client.lock(name, TRY, lock -> {}));
    end.release();
    holder.failure(LockLostException.class);
  }
}
