package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import coord.CoordException.Outcome;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Addresses of two clusters, from the start or after a restore. A member that stalls counts as down. */
@Execution(ExecutionMode.CONCURRENT)
@Timeout(90)
final class ClustersTest extends Support {
  private static final String OWN = System.getenv("COORDCTL_ENDPOINTS");
  private static final String OTHER = System.getenv("OTHER_CLUSTER");
  private static final String REFUSING = System.getenv("REFUSING_ADDRESS");
  /** A client takes its addresses in a random order. */
  private static final int ORDERS = 8;

  @Test
  void withoutAMajorityNoClusterIsUsed() throws Exception {
    try (var silent = silent()) {
      for (String rest : List.of("", "," + REFUSING, "," + silent.address())) {
        try (var torn = clientOf(OWN + "," + OTHER + rest)) {
          assertEquals(Outcome.NOT_APPLIED, fails("wrongCluster", () -> torn.put(name, "")).outcome());
          fails("wrongCluster", () -> torn.lock(name, lock -> fail()));
          fails("wrongCluster", () -> torn.lead(name, "", leadership -> fail()));
        }
      }
    }
  }

  @Test
  void theMajorityWinsEvenIfItIsSlower() throws Exception {
    try (var first = new Relay(); var second = new Relay()) {
      for (Relay each : List.of(first, second)) {
        each.delayMillis = 200;
        each.treat("GET /livez", Integer.MAX_VALUE, Relay.Treatment.DELAY);
      }
      client.lock(name, lock -> {
        for (int i = 0; i < 2 * ORDERS; i++) {
          try (var rival = clientOf(OTHER, first.address(), second.address())) {
            fails("lockBusy", () -> rival.lock(name, TRY, inner -> {}));
          }
        }
      });
    }
  }

  @Test
  void aRefusalDoesNotOutlastItsCause() throws Exception {
    try (var relay = new Relay(); var torn = clientOf(OWN, relay.address())) {
      relay.upstream = OTHER;
      fails("wrongCluster", () -> torn.get(name));
      relay.upstream = OWN;
      Thread.sleep(10);  // calls of the same millisecond share a comparison
      torn.put(name, "");
    }
  }

  @Test
  void aSilentAddressDelaysTheChoiceByASecond() throws Exception {
    try (var silent = silent()) {
      for (int i = 0; i < ORDERS; i++) {
        try (var patient = clientOf(OWN, silent.address())) {
          long began = Clock.now();
          patient.get(name);
          assertTrue(Clock.now() - began < 3000);  // and a second before the rival, if that address is first
        }
      }
    }
  }

  @Test
  void balancersMayAnswerHealthChecksThemselves() throws Exception {
    try (var first = new Relay(); var second = new Relay(); var relayed = clientOf(first.address(), second.address())) {
      first.treat("GET /livez", Integer.MAX_VALUE, Relay.Treatment.STRANGER);
      second.treat("GET /livez", Integer.MAX_VALUE, Relay.Treatment.NOT_FOUND);
      relayed.put(name, "");
    }
  }

  @Test
  void aRestoreEndsEachWaitWhileAnAddressRefuses() throws Exception {
    checkRestore(false);
  }

  @Test
  void aRestoreEndsEachWaitWhileAnAddressIsSilent() throws Exception {
    checkRestore(true);
  }

  @Test
  void aForeignAddressEndsNothingDuringOutagesThatAddUpToOverThirtySeconds() throws Exception {
    try (var own = new Relay(); var stray = new Relay(); var relayed = clientOf(own.address(), stray.address())) {
      Watch watch = relayed.watch(Keys.of(name), relayed.put(name, ""));
      stray.upstream = OTHER;
      for (int outage = 0; outage < 2; outage++) {
        own.upstream = REFUSING;
        Task waiting = start(watch::next);
        assertTrue(assertThrows(CoordException.class, () -> relayed.get(name)).isTemporary(false));
        Thread.sleep(13_000);
        assertFalse(waiting.end().isDone());
        own.upstream = OWN;
        client.put(name, "");
        waiting.join();
      }
    }
  }

  private void checkRestore(boolean silent) throws Exception {
    try (var restored = new Relay(); var down = new Relay();
        var relayed = clientOf(restored.address(), down.address())) {
      var leading = new CountDownLatch(1);
      Lead lasting = new Lead().ttl(Duration.ofMinutes(1));  // its deadline would end it too late
      Task leader = start(() -> relayed.lead(name, "", lasting, leadership -> {
        leading.countDown();
        untilInterrupted();
      }));
      leading.await();
      LeaderWatch observer = relayed.observe(name);
      observer.next();
      client.runOnce(name, Job.id("v1"), run -> {
        List<Task> tasks = List.of(leader, start(observer::next), start(() -> relayed.lock(name, lock -> {})),
            start(() -> relayed.runOnce(name, Job.id("v1"), next -> {})),
            start(relayed.watch(Keys.of(name), run.token())::next));
        eventually(() -> waiters().size() == 2);
        if (silent) {
          down.treat("", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
        } else {
          down.upstream = REFUSING;
          down.close();
        }
        restored.upstream = OTHER;
        long began = Clock.now();
        tasks.forEach(each -> assertEquals("wrongCluster", each.failure(CoordException.class).code()));
        assertEquals(35_000, Clock.now() - began, 5000);
      });
    }
  }

  private static Client clientOf(String... addresses) {
    return new Client(new Settings().endpoints(String.join(",", addresses)).timeout(Duration.ofSeconds(5)));
  }

  private static Relay silent() throws IOException {
    var relay = new Relay();
    relay.treat("", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
    return relay;
  }
}
