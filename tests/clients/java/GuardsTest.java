package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import coord.CoordException.Outcome;
import coord.Txn.Op;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** The guards that holds imply, and those that a caller gives. */
@Execution(ExecutionMode.CONCURRENT)
final class GuardsTest extends Support {
  /** No renewal reveals a break, so only the cluster can refuse a write. */
  private static final Duration UNRENEWED = Duration.ofHours(1);
  private static final LockOptions UNAWARE = new LockOptions().ttl(UNRENEWED);

  @Test
  void eachKindOfWriteIsGuarded() {
    client.put(name, "1");
    List<Executable> writes = List.of(() -> client.put(name, "2"), () -> client.cas(name, "1", "2"),
        () -> client.put(name, "2", Put.ttl(UNRENEWED)), () -> client.increment(name, 1),
        () -> client.increment(name, 1, Put.keepLease()), () -> client.delete(Keys.of(name)),
        () -> client.txn(new Txn().then(Op.put(name, "2"), Op.get(Keys.of(name)))),
        () -> client.txn(new Txn().when(Txn.Compare.absent(name)).otherwise(Op.delete(Keys.of(name)))));
    losing(() -> client.lock(name, UNAWARE, lock -> {
      breakLock(lock);
      writes.forEach(each -> fails("staleToken", each));
    }));
    assertEquals("1", value());
  }

  @Test
  void eachKindOfExclusiveHoldGuards() {
    Client.Work<Hold, RuntimeException> work = hold -> {
      client.put(name, "held");
      breakLock(hold);
      fails("staleToken", () -> client.put(name, "broken"));
    };
    losing(() -> client.campaign(name, "", UNAWARE, work));
    losing(() -> client.runOnce(name, Job.id("v1").ttl(UNRENEWED), work::run));
    losing(() -> client.lock(name + "/one", UNAWARE.permits(1), work));
  }

  @Test
  void readsOtherClientsAndOtherThreadsAreUntouched() {
    losing(() -> client.lock(name, UNAWARE, lock -> {
      breakLock(lock);
      assertTrue(client.txn(new Txn().then(Op.get(Keys.of(name)))).succeeded());
      try (var other = new Client()) {
        other.increment(name, 1);
      }
      start(() -> client.increment(name, 1)).join();
    }));
    assertEquals("2", value());
  }

  @Test
  void theScopeEndsAtTheRelease() throws Exception {
    var released = new CountDownLatch(1);
    var tasks = new ArrayList<Task>();
    Txn reused = new Txn().then(Op.increment(name, 1));
    client.lock(name, lock -> {
      client.txn(reused);
      tasks.add(start(() -> {
        released.await();
        client.increment(name, 1);
      }));
    });
    released.countDown();
    tasks.get(0).join();
    client.txn(reused);
    assertEquals("3", value());
  }

  @Test
  void noWriteOfAnotherThreadFailsAcrossTheRelease() throws Exception {
    var tasks = new ArrayList<Task>();
    client.lock(name, lock -> {
      for (int i = 0; i < 100; i++) tasks.add(start(() -> client.increment(name, 1)));
    });
    for (Task each : tasks) each.join();
    assertEquals("100", value());
  }

  @Test
  void aShardCanOptOut() {
    var end = new IOException();
    assertEquals(end, assertThrows(IOException.class, () -> client.join(name, "", 1, new Join().unguarded(), shard -> {
      if (client.get(name).isPresent()) throw end;
      breakLock(shard);
      while (!shard.isStopped()) Thread.yield();
      Thread.interrupted();
      client.put(name, "late");
    })));
  }

  @Test
  void sharedLocksPermitsAndHoldsThatOptOutImplyNoGuardAndDisplaceNone() {
    for (LockOptions options : List.of(UNAWARE.shared(), UNAWARE.permits(2), UNAWARE.unguarded())) {
      losing(() -> client.campaign(name, "", UNAWARE, leadership -> {
        losing(() -> client.lock(name, options, lock -> {
          breakLock(lock);
          client.put(name, "leading");
        }));
        client.lock(name, options, lock -> {
          breakLock(leadership);
          fails("staleToken", () -> client.put(name, "deposed"));
        });
      }));
    }
  }

  @Test
  void theInnermostHoldGuardsUnlessAGuardIsGiven() throws Exception {
    client.lock(name, outer -> {
      losing(() -> client.lock(name + "/inner", UNAWARE, inner -> {
        breakLock(inner);
        fails("staleToken", () -> client.put(name, ""));
        client.put(name, "", Put.guard(outer));
        client.delete(Keys.of(name), outer);
        client.txn(new Txn().guard(outer).then(Op.increment(name, 1)));
      }));
      client.increment(name, 1);
    });
    assertEquals("2", value());
  }

  @Test
  void aKnownLossOfAnOuterHoldFailsTheWriteUnsent() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      losing(() -> relayed.lock(name, outer -> relayed.lock(name + "/inner", inner -> {
        breakLock(outer);
        awaitInterrupt();
        assertEquals(Outcome.NOT_APPLIED, fails("staleToken", () -> relayed.put(name, "")).outcome());
        assertEquals(0, relay.count("PUT /v1/kv"));
        relayed.put(name, "given", Put.guard(inner));
      })));
    }
    assertEquals("given", value());
  }

  @Test
  void aKnownLossOfAnOuterPermitFailsOnlyAGuardedWrite() {
    losing(() -> client.lock(name, TRY.permits(2), permit -> {
      client.lock(name + "/inner", inner -> {
        breakLock(permit);
        awaitInterrupt();
        fails("staleToken", () -> client.put(name, "inner"));
      });
      Thread.interrupted();
      client.put(name, "outer");
    }));
    assertEquals("outer", value());
  }

  @Test
  void aTransactionTakesTheSameGuardAgain() throws Exception {
    Txn step = new Txn().then(Op.increment(name, 1));
    client.lock(name, lock -> {
      for (int i = 0; i < 2; i++) client.txn(step.guard(lock));
    });
    assertEquals("2", value());
  }

  @Test
  void afterALossAWriteInFinallyFailsUnlessItOptsOut() {
    losing(() -> client.lock(name, lock -> {
      try {
        breakLock(lock);
        untilInterrupted();
      } finally {
        fails("staleToken", () -> client.put(name, "late"));
        client.put(name, "report", Put.unguarded());
      }
    }));
    assertEquals("report", value());
  }

  @Test
  void eachKindOfWriteCanOptOut() {
    losing(() -> client.lock(name, UNAWARE, lock -> {
      breakLock(lock);
      assertTrue(client.cas(name, null, "1", Put.unguarded()));
      assertEquals(2, client.increment(name, 1, Put.unguarded()));
      assertEquals(3, client.txn(new Txn().unguarded().then(Op.increment(name, 1))).results().get(0).number());
      assertEquals(1, client.deleteUnguarded(Keys.of(name)));
    }));
  }

  @Test
  void aLastSaveAtAHandOverApplies() throws Exception {
    var leaving = new Client();
    var working = new CountDownLatch(1);
    Task leader = start(() -> leaving.lead(name, "", leadership -> {
      working.countDown();
      while (!leadership.isStopped()) Thread.yield();
      assertTrue(Thread.interrupted());
      Thread.sleep(2500);  // a repeated interrupt would end this
      leaving.put(name, "saved");
    }));
    working.await();
    leaving.close();
    leader.join();
    assertEquals("saved", value());
  }

  @Test
  void anErrorHandlerCanWrite() throws Exception {
    Lead options = new Lead().onError(error -> client.put(name, error.getMessage()))
        .until(() -> client.get(name).isPresent());
    client.lead(name, "", options, leadership -> {
      throw new IOException("poison");
    });
    assertEquals("poison", value());
  }

  @Test
  void aGuardThatWouldBeDroppedIsRefused() throws Exception {
    client.lock(name, from -> client.lock(name + "/to", to -> {
      List<Executable> mistakes = List.of(() -> new Txn().guard(from).guard(to),
          () -> new Txn().guard(from).unguarded(), () -> new Txn().unguarded().guard(from),
          () -> Op.put(name, "", Put.guard(from)), () -> Op.put(name, new byte[0], Put.unguarded()),
          () -> Op.increment(name, 1, Put.guard(from)), () -> client.put(name, "", Put.guard("")),
          () -> client.put(name, "", Put.guard(from), Put.unguarded()),
          () -> client.cas(name, null, "", Put.guard(from), Put.guard(to)));
      mistakes.forEach(each -> assertThrows(IllegalArgumentException.class, each));
    }));
    assertFalse(client.get(name).isPresent());
  }

  private String value() {
    return client.get(name).orElseThrow().value();
  }
}
