package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.StreamHandler;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** How a stop reaches work that nests holds, or swallows interrupts. */
@Execution(ExecutionMode.CONCURRENT)
final class StopsTest extends Support {
  @Test
  void aLossStaysVisibleIsRepeatedAndIsLogged() throws Exception {
    var lines = new CopyOnWriteArrayList<String>();
    var handler = new StreamHandler() {
      @Override
      public void publish(LogRecord entry) {
        lines.add(Thread.currentThread().getName() + ": " + entry.getMessage());
      }
    };
    Logger log = Logger.getLogger("coord");
    log.addHandler(handler);
    losing(() -> client.lock(name, lock -> {
      assertFalse(lock.isStopped());
      breakLock(lock);
      for (int i = 0; i < 8; i++) assertThrows(InterruptedException.class, () -> Thread.sleep(20_000));
      assertTrue(lock.isStopped());
    }));
    assertFalse(Thread.interrupted());
    for (String start : List.of("lost \"" + name, "the work of \"" + name + "\" goes on")) {
      eventually(() -> lines.stream().anyMatch(each -> each.startsWith("coord-log: " + start)));
    }
    log.removeHandler(handler);
  }

  @Test
  void anInnerLossDoesNotReplaceTheInterruptOfAnOuterOne() {
    losing(() -> client.campaign(name, "", TRY, leadership -> {
      losing(() -> client.lock(name, TRY.ttl(Duration.ofHours(1)), lock -> {
        breakLock(lock);  // only the release reveals that
        breakLock(leadership);
        untilInterrupted();
      }));
      assertTrue(Thread.currentThread().isInterrupted());
    }));
    assertFalse(Thread.interrupted());
  }

  @Test
  void anOuterLossStopsEachInnerHoldOfAnyClient() throws Exception {
    var socket = new CompletableFuture<Void>().orTimeout(50, TimeUnit.SECONDS);
    try (var other = new Client()) {
      losing(() -> client.lock(name, outer -> other.lock(name + "/shared", TRY.shared(), shared -> {
        assertThrows(InterruptedException.class, () -> client.runOnce(name + "/job", Job.id("v1"), run -> {
          run.onStop(() -> socket.complete(null));
          breakLock(outer);
          socket.join();  // ignores interrupts
          assertTrue(run.isStopped() && shared.isStopped());
          assertFalse(run.isHeld());
          assertTrue(shared.isHeld());  // of another client
          Thread.interrupted();
        }));
      })));
    }
    assertTrue(client.runOnce(name + "/job", Job.id("v1"), run -> {}), "the stopped attempt was recorded as done");
  }

  @Test
  void anInnerLossLeavesTheOuterWorkAlone() throws Exception {
    client.lock(name, outer -> {
      losing(() -> client.lock(name + "/inner", inner -> {
        breakLock(inner);
        untilInterrupted();
      }));
      Thread.sleep(1500);  // a repeated interrupt would end this
      assertFalse(outer.isStopped());
    });
  }

  @Test
  void lostWorkStartsNoFurtherJob() {
    losing(() -> client.lock(name, lock -> {
      breakLock(lock);
      awaitInterrupt();
      assertThrows(InterruptedException.class, () -> client.runOnce(name + "/job", Job.id("v1"), run -> fail()));
    }));
  }

  @Test
  void aLossThatANestedCallNoticesFirstLeavesNoInterruptBehind() {
    for (int i = 0; i < 30; i++) {  // the client's own interrupt races with the call
      losing(() -> client.lock(name, lock -> {
        for (Session each : lock.keeper.sessions.live) {
          if (each.hold() == lock) each.lose(new CoordException("sessionExpired", "as after a pause"));
        }
        client.lock(name + "/inner", inner -> fail());
      }));
      assertFalse(Thread.interrupted());
    }
  }

  @Test
  void aSwallowedStopReturnsAtTheEndOfAnInnerHoldAndStillAllowsALastSave() {
    fails("cancelled", () -> client.lock(name, outer -> {
      client.lock(name + "/inner", inner -> {
        outer.stop(CoordException.closed());
        awaitInterrupt();
      });
      assertTrue(Thread.interrupted());
      client.lock(name + "/inner", inner -> client.increment(name, inner.isStopped() ? 100 : 1));
      client.increment(name, 1);
    }));
    assertEquals("2", client.get(name).orElseThrow().value());
  }

  @Test
  void aRepeatedInterruptWaitsForTheEndOfAWrite() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      relay.delayMillis = 2500;
      relay.treat("PUT /v1/kv", Integer.MAX_VALUE, Relay.Treatment.DELAY);
      losing(() -> relayed.lock(name, lock -> {
        breakLock(lock);
        awaitInterrupt();
        relayed.put(name, "report", Put.unguarded());
        awaitInterrupt();
      }));
    }
  }
}
