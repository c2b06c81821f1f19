package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import coord.CoordException.Outcome;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Locks, leaderships and jobs. A break takes a renewal to notice, so the tests run side by side. */
@Execution(ExecutionMode.CONCURRENT)
final class HoldsTest extends Support {
  @Test
  void threadsExcludeEachOther() throws Exception {
    var tokens = new ArrayList<Long>();
    var inside = new AtomicInteger();
    List<Task> threads = Stream.generate(() -> start(() -> client.lock(name, lock -> {
      assertEquals(1, inside.incrementAndGet());
      tokens.add(lock.token());
      client.put(name, "mine", Put.guard(lock));
      inside.decrementAndGet();
    }))).limit(20).toList();
    for (Task each : threads) each.join();
    assertEquals(tokens.stream().sorted().distinct().toList(), tokens);
  }

  @Test
  void aCheckedExceptionPassesAndReleases() throws Exception {
    var thrown = new IOException("mine");
    var held = new ArrayList<Hold>();
    assertSame(thrown, assertThrows(IOException.class, () -> client.lock(name, lock -> {
      held.add(lock);
      throw thrown;
    })));
    Hold old = held.get(0);
    assertFalse(old.isHeld());
    client.lock(name, TRY, lock -> {
      assertEquals(Outcome.NOT_APPLIED, fails("staleToken", () -> client.put(name, "", Put.guard(old))).outcome());
      fails("staleToken", () -> client.cas(name, null, "", Put.guard(old)));
      fails("staleToken", () -> client.increment(name, 1, Put.guard(old)));
      fails("staleToken", () -> client.delete(Keys.of(name), old));
      fails("staleToken", () -> client.txn(new Txn().guard(old).then(Txn.Op.put(name, ""))));
    });
  }

  @Test
  void anAbandonedWaitLeavesTheQueue() throws Exception {
    client.lock(name, lock -> {
      fails("lockBusy", () -> client.lock(name, TRY, inner -> {}));
      fails("lockBusy", () -> client.lock(name, new LockOptions().maxWait(Duration.ofSeconds(3)), inner -> {}));
      eventually(() -> waiters().isEmpty());
      Task waiter = start(() -> client.lock(name, inner -> {}));
      eventually(() -> waiters().size() == 1);
      waiter.thread().interrupt();
      waiter.failure(InterruptedException.class);
      eventually(() -> waiters().isEmpty());
    });
  }

  @Test
  void aWaiterWhoseSessionHasEndedQueuesAgain() throws Exception {
    var waiter = new ArrayList<Task>();
    client.lock(name, lock -> {
      waiter.add(start(() -> client.lock(name, inner -> {})));
      eventually(() -> waiters().size() == 1);
      call(new Request("DELETE", "/v1/sessions/" + waiters().get(0).text("session")));
      eventually(() -> waiters().size() == 1);
    });
    waiter.get(0).join();
  }

  @Test
  void sharedLocksAndPermitsAdmitSeveral() throws Exception {
    client.lock(name, TRY.shared(), first -> client.lock(name, TRY.shared(), second -> {}));
    client.lock(name, TRY.permits(3).take(2), first -> client.lock(name, TRY.permits(3), second -> {
      fails("lockBusy", () -> client.lock(name, TRY.permits(3), third -> {}));
    }));
  }

  @Test
  void aBreakInterruptsTheWorkAndNothingOutlivesTheCall() throws Exception {
    var events = new CopyOnWriteArrayList<String>();
    var lost = assertThrows(LockLostException.class, () -> client.lock(name, lock -> {
      lock.onStop(() -> events.add("removed")).close();
      lock.onStop(() -> {
        eventually(() -> events.contains("late"));
        Thread.sleep(200);  // the work has ended by now
        events.add("slow");
      });
      breakLock(lock);
      while (!Thread.currentThread().isInterrupted()) LockSupport.park();
      assertFalse(lock.isHeld());
      lock.onStop(() -> events.add("late"));
    }));
    assertEquals("lockNotHeld", lost.code());
    assertFalse(Thread.interrupted());
    assertEquals(List.of("late", "slow"), events);
  }

  @Test
  void theCallersOwnInterruptSurvivesALoss() {
    assertThrows(CoordException.class, () -> client.lock(name, lock -> {
      Thread.currentThread().interrupt();
      lock.stop(CoordException.closed());
      long end = Clock.now() + 100;  // for the client's interrupt to arrive
      while (Clock.now() < end) Thread.yield();
    }));
    assertTrue(Thread.interrupted());
    LockOptions rarelyRenewed = new LockOptions().ttl(Duration.ofHours(1));
    assertThrows(LockLostException.class, () -> client.lock(name, rarelyRenewed, lock -> {
      breakLock(lock);
      throw new InterruptedException();  // only the release reveals the break
    }));
    assertTrue(Thread.interrupted());
  }

  @Test
  void anOuterLossStopsTheOuterWorkThroughAnInnerLock() {
    assertThrows(LockLostException.class, () -> client.lock(name, outer -> {
      assertThrows(LockLostException.class, () -> client.lock(name + "/inner", inner -> {
        breakLock(outer);
        assertThrows(InterruptedException.class, Support::untilInterrupted);
        breakLock(inner);
        untilInterrupted();
      }));
      assertTrue(Thread.currentThread().isInterrupted());
    }));
    assertFalse(Thread.interrupted());
  }

  @Test
  void aRevokedSessionIsALoss() {
    var lost = assertThrows(LockLostException.class, () -> client.lock(name, lock -> {
      String session = call(Claim.Kind.LOCK.lock("GET", name)).objects("holders").get(0).text("session");
      call(new Request("DELETE", "/v1/sessions/" + session));
      untilInterrupted();
    }));
    assertEquals("sessionExpired", lost.code());
    assertInstanceOf(InterruptedException.class, lost.getCause());
  }

  @Test
  void anInterruptedThreadStillReleases() throws Exception {
    client.lock(name, lock -> Thread.currentThread().interrupt());
    assertTrue(Thread.interrupted());
    client.lock(name, TRY, lock -> {});
  }

  @Test
  void closingStopsTheWorkAndThenReleases() throws Exception {
    var working = new CountDownLatch(1);
    Task holder = start(() -> client.lock(name, new LockOptions().delay(Duration.ofHours(1)), lock -> {
      working.countDown();
      assertThrows(InterruptedException.class, Support::untilInterrupted);
      client.put(name, "saved", Put.guard(lock));
    }));
    working.await();
    Task waiter = start(() -> client.lock(name, lock -> {}));
    eventually(() -> waiters().size() == 1);
    client.close();
    assertEquals("cancelled", holder.failure(CoordException.class).code());
    assertEquals("cancelled", waiter.failure(CoordException.class).code());
    fails("cancelled", () -> client.get(name));
    try (var next = new Client()) {
      next.lock(name, TRY, lock -> assertEquals("saved", next.get(name).orElseThrow().value()));
    }
  }

  @Test
  void leadCampaignsAgainAfterALossAndAFailure() throws Exception {
    var tokens = new ArrayList<Long>();
    var errors = new ArrayList<String>();
    client.lead(name, "ada", new Lead().onError(error -> errors.add(error.getMessage())), leadership -> {
      tokens.add(leadership.token());
      assertEquals(Optional.of(new LeaderWatch.Leader("ada", leadership.token())), client.leader(name));
      if (tokens.size() == 1) {
        breakLock(leadership);
        untilInterrupted();
      }
      if (tokens.size() == 2) throw new IOException("poison");
      if (tokens.size() == 3) throw new CoordException("noQuorum", "temporary");
    });
    assertEquals(List.of("poison"), errors);
    assertEquals(4, tokens.size());
    assertEquals(3, tokens.stream().distinct().count());
    assertEquals(Optional.empty(), client.leader(name));
    assertThrows(IOException.class, () -> client.lead(name, "ada", leadership -> {
      throw new IOException("without a handler");
    }));
    fails("emptyKey", () -> client.lead("", "ada", leadership -> {}));
  }

  @Test
  void leadEndsAtAnInterruptAtItsConditionAndAtTheClose() throws Exception {
    LeaderWatch observer = client.observe(name);
    assertEquals(Optional.empty(), observer.next());
    Task leader = start(() -> client.lead(name, "ada", new Lead().onError(error -> {}), held -> untilInterrupted()));
    assertEquals("ada", observer.next().orElseThrow().value());
    leader.thread().interrupt();
    leader.failure(InterruptedException.class);
    assertEquals(Optional.empty(), observer.next());
    var done = new AtomicBoolean();
    client.lead(name, "bo", new Lead().until(done::get), held -> {
      assertFalse(done.getAndSet(true));
      breakLock(held);
    });
    leader = start(() -> client.lead(name, "cy", held -> untilInterrupted()));
    assertEquals("cy", observer.next().orElseThrow().value());
    client.close();
    leader.join();
  }

  @Test
  void aJobRunsOnceAfterItsFailures() throws Exception {
    var attempts = new CopyOnWriteArrayList<Job.Run>();
    assertThrows(IOException.class, () -> client.runOnce(name, Job.id("v1"), run -> {
      attempts.add(run);
      throw new IOException("😀".repeat(300) + "\0");
    }));
    assertTrue(coordctl("job", "show", name).contains("IOException"));
    assertThrows(InterruptedException.class, () -> client.runOnce(name, Job.id("v1"), run -> {
      Thread.currentThread().interrupt();
    }));
    var ran = new AtomicInteger();
    List<Task> callers = Stream.generate(() -> start(() -> {
      if (client.runOnce(name, Job.id("v1").expectEvery(Duration.ofDays(1)), attempts::add)) ran.incrementAndGet();
    })).limit(5).toList();
    for (Task each : callers) each.join();
    assertEquals(1, ran.get());
    assertEquals(List.of(1L, 3L), attempts.stream().map(Job.Run::attempt).toList());
    assertEquals(attempts.get(0).key(), attempts.get(1).key());
    assertTrue(client.runOnce(name + "/w", Job.window(Duration.ofHours(1)), run -> {}));
    assertFalse(client.runOnce(name + "/w", Job.window(Duration.ofHours(1)), run -> {}));
  }

  @Test
  void aJobsTimeLimitKeepsTheLockAndFailsTheRun() {
    Job job = Job.id("v1").noRetry().maxTime(Duration.ofMillis(500));
    fails("deadlineExceeded", () -> client.runOnce(name, job, run -> {
      assertThrows(InterruptedException.class, Support::untilInterrupted);
      fails("lockBusy", () -> client.runOnce(name, Job.id("v1").maxWait(Duration.ZERO), other -> {}));
    }));
    assertFalse(Thread.interrupted());
    fails("runFailed", () -> client.runOnce(name, Job.id("v1"), run -> {}));
  }

  @Test
  void aBrokenAttemptIsNotDoneButALostReportIs() throws Exception {
    assertThrows(LockLostException.class, () -> client.runOnce(name, Job.id("v1"), Support::breakLock));
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      relay.treat("PUT /v1/jobs", 2, Relay.Treatment.CUT);
      assertTrue(relayed.runOnce(name, Job.id("v1"), run -> {}));
    }
  }

  /** Scala's break throws such a thing, and Kotlin's code may. */
  @Test
  void aBareThrowableEndsTheHold() {
    var held = new ArrayList<Hold>();
    var thrown = new Throwable();
    assertSame(thrown, assertThrows(Throwable.class, () -> client.lock(name, lock -> {
      held.add(lock);
      HoldsTest.<RuntimeException>throwUndeclared(thrown);
    })));
    assertFalse(held.get(0).isHeld());
  }

  @Test
  void aFailedAttemptKeepsItsExceptionIfItsReportIsRepeatedAfterATakeover() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      relay.treat("PUT /v1/jobs", Integer.MAX_VALUE, Relay.Treatment.CUT);
      assertThrows(IOException.class, () -> relayed.runOnce(name, Job.id("v1"), run -> {
        start(() -> client.runOnce(name, Job.id("v1"), next -> relay.treat("", 0, Relay.Treatment.PASS)));
        throw new IOException();
      }));
    }
  }

  @Test
  void aFailureAfterABreakAndARefusedReportAreLosses() throws Exception {
    assertThrows(LockLostException.class, () -> client.runOnce(name, Job.id("v1").ttl(Duration.ofHours(1)), run -> {
      breakLock(run);
      client.put(name, "", Put.guard(run));
    }));
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      relay.treat("PUT /v1/jobs", Integer.MAX_VALUE, Relay.Treatment.UNAUTHENTICATED);
      fails("lockNotHeld", () -> relayed.runOnce(name, Job.id("v1"), run -> {}));
    }
  }

  @Test
  void aClaimThatFailsIsNotApplied() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      relay.treat("POST /v1/locks", 1, Relay.Treatment.CUT);
      client.lock(name, lock -> {
        assertEquals(Outcome.NOT_APPLIED, fails("lockBusy", () -> relayed.lock(name, TRY, inner -> {})).outcome());
      });
    }
  }

  @Test
  void aLeadersValueMayExceedTheLimitOfAUrl() throws Exception {
    String value = "x".repeat(100_000);
    client.campaign(name, value, TRY, leadership -> assertEquals(value, client.leader(name).orElseThrow().value()));
  }

  @Test
  void aWriteDoesNotWaitForTheSessionsOfABurstOfClaims() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings().timeout(Duration.ofHours(1)))) {
      relay.rule = request -> request.contains("ttl_ms=77000") ? Relay.Treatment.STALL_HALFWAY : Relay.Treatment.PASS;
      LockOptions stalled = new LockOptions().ttl(Duration.ofSeconds(77));
      for (int i = 0; i < 16; i++) start(() -> relayed.lock(name, stalled, lock -> {}));
      eventually(() -> relay.count("POST /v1/sessions") >= 2 * 16);  // with their rivals
      relayed.put(name, "");
    }
  }

  @Test
  void theSessionThatASlowRivalHasOpenedIsClosed() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings().name(name).ttl(Duration.ofHours(1)))) {
      relay.delayMillis = 2000;
      relay.treat("POST /v1/sessions", 1, Relay.Treatment.DELAY);
      relayed.lock(name, lock -> {
        assertTrue(relay.count("POST /v1/sessions") > 1);
        eventually(() -> call(new Request("GET", "/v1/sessions")).objects("sessions").stream()
            .filter(each -> each.text("name").equals(name)).count() == 1);
      });
    }
  }

  @Test
  void aHolderIsShownWithItsHost() throws Exception {
    String host = Files.readString(Path.of("/proc/sys/kernel/hostname")).strip();
    client.runOnce(name, Job.id("v1"), run -> {});
    String shown = coordctl("job", "show", name);
    assertTrue(shown.contains(host), shown);
  }

  @SuppressWarnings("unchecked")
  private static <T extends Throwable> void throwUndeclared(Throwable thrown) throws T {
    throw (T) thrown;
  }
}
