package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import coord.Relay.Treatment;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Workers, routing and leases. The contract's table has the faults, and the rules that take long. */
@Execution(ExecutionMode.CONCURRENT)
final class GroupsTest extends Support {
  private final BlockingQueue<Shard> started = new LinkedBlockingQueue<>();

  @Test
  void aShardMovesAfterItsWorkHasSavedAndRoutersFollow() throws Exception {
    Map<Integer, Shard> working = new ConcurrentHashMap<>();
    Client.Work<Shard, RuntimeException> work = shard -> {
      assertEquals(null, working.put(shard.number(), shard));
      awaitInterrupt();
      assertTrue(shard.isStopped() && shard.isHeld());
      client.increment(name, 1);
      working.remove(shard.number());
    };
    Group group = client.group(name);
    assertEquals(Optional.empty(), group.ownerOf("customer-17"));
    Task first = start(() -> client.join(name, "first", 4, work));
    eventually(() -> working.size() == 4);
    Task second = start(() -> client.join(name, "second", 4, work));
    eventually(() -> group.next().stream().map(each -> each.shards().size()).toList().equals(List.of(2, 2)));
    eventually(() -> working.size() == 4);
    assertEquals("2", client.get(name).orElseThrow().value());
    first.thread().interrupt();
    first.failure(InterruptedException.class);
    eventually(() -> working.size() == 4 && group.workers().size() == 1 && group.workers().get(0).shards().size() == 4);
    int shard = Group.shardOf("customer-17", 4);
    assertEquals(Optional.of(new Group.Owner("second", shard, working.get(shard).token())),
        group.ownerOf("customer-17"));
    client.close();
    second.join();
    assertEquals("8\n", coordctl("get", name));
    assertFalse(coordctl("group", "list").contains(name));
  }

  @Test
  void theShardOfAKeyIsItsChecksum() {
    assertEquals(0xCBF43926L % 1000, Group.shardOf("123456789", 1000));
    assertEquals(0xAB83BAF7L % 4096, Group.shardOf("k\u00e4se", 4096));
    assertThrows(IllegalArgumentException.class, () -> Group.shardOf("key", 0));
  }

  @Test
  void aBreakStopsOneShardWhichRunsAgainAfterItsWork() throws Exception {
    var mayEnd = new Semaphore(0);
    start(() -> client.join(name, "", 2, shard -> {
      started.add(shard);
      mayEnd.acquireUninterruptibly();
    }));
    Shard broken = started.take();
    Shard other = started.take();
    var called = new CountDownLatch(1);
    broken.onStop(called::countDown);
    breakShard(broken);
    called.await();
    assertTrue(broken.isStopped() && !broken.isHeld());
    fails("staleToken", () -> client.put(name, "", Put.guard(broken)));
    client.put(name, "", Put.guard(other));
    assertTrue(!other.isStopped() && started.isEmpty());
    mayEnd.release(3);
    Shard again = started.take();
    assertTrue(again.number() == broken.number() && again.token() > broken.token());
  }

  @Test
  void withSilentPollsARenewalFindsABreak() throws Exception {
    try (var relay = new Relay(); var own = new Client(relay.settings())) {
      silencePolls(relay);
      start(() -> own.join(name, "", 1, this::hold));
      Shard shard = started.take();
      breakShard(shard);
      assertTrue(started.take().token() > shard.token());
      assertEquals(0, relay.count("DELETE /v1/sessions/"));
    }
  }

  @Test
  void aWriteThatABreakHasRefusedIsNoFailure() throws Exception {
    try (var relay = new Relay(); var own = new Client(relay.settings())) {
      silencePolls(relay);
      var runs = new AtomicInteger();
      Task worker = start(() -> own.join(name, "", 1, new Join().ttl(Duration.ofHours(1)), shard -> {
        if (runs.incrementAndGet() > 1) hold(shard);
        breakShard(shard);
        own.put(name, "late");
      }));
      eventually(() -> !started.isEmpty() || worker.end().isDone());
      assertFalse(worker.end().isDone());
      assertEquals(Optional.empty(), client.get(name));
    }
  }

  @Test
  void withoutAHandlerAFailureEndsAllWork() throws Exception {
    var thrown = new IOException("poison");
    assertSame(thrown, assertThrows(IOException.class, () -> client.join(name, "", 2, shard -> {
      if (shard.number() == 0) hold(shard);
      eventually(() -> !started.isEmpty());
      throw thrown;
    })));
    assertFalse(started.take().isHeld());
    assertEquals(List.of(), client.group(name).workers());
  }

  @Test
  void aHandlerGetsEachFailureWhileTheShardIsMarked() throws Exception {
    var reported = new LinkedBlockingQueue<Long>();
    var fatal = new IllegalStateException();
    Join options = new Join().onError((shard, error) -> {
      client.put(name, "a handler can write");
      reported.add(shard.token());
      if (client.get(name + "/end").isPresent()) throw fatal;
    });
    Task worker = start(() -> client.join(name, "", 1, options, shard -> {
      throw new IOException("\u20ac".repeat(300));
    }));
    assertEquals(reported.take(), reported.take());
    eventually(() -> shown().objects("shards").get(0).has("trouble"));
    assertTrue(shown().objects("shards").get(0).text("reason").startsWith("java.io.IOException: \u20ac"));
    client.put(name + "/end", "");
    assertSame(fatal, worker.failure(IllegalStateException.class));
  }

  @Test
  void workRunsAgainAfterATemporaryErrorAndKeepsItsShardAfterAReturn() throws Exception {
    var runs = new AtomicInteger();
    start(() -> client.join(name, "", 1, shard -> {
      if (runs.incrementAndGet() == 1) throw new CoordException("noQuorum", "an outage");
      client.lock(name, lock -> started.add(shard));
    }));
    Shard idle = started.take();
    eventually(idle::isStopped);
    client.put(name, "", Put.guard(idle));
    start(() -> client.join(name, "", 1, new Join().id("unused"), this::hold));
    eventually(() -> shown().objects("workers").size() == 2);
    assertEquals(2, runs.get());
  }

  @Test
  void aWorkerWithoutShardsJoinsAgainAfterALostSession() throws Exception {
    Group group = client.group(name);
    start(() -> client.join(name, "10.0.0.7:8080"));
    eventually(() -> !group.next().isEmpty());
    Group.Worker first = group.workers().get(0);
    assertEquals(Optional.empty(), group.ownerOf("key"));
    call(new Request("DELETE", "/v1/sessions/" + first.session()));
    eventually(() -> group.next().stream().anyMatch(each -> !each.equals(first) && each.value().equals(first.value())));
  }

  @Test
  void shardsWaitForTheirId() throws Exception {
    Join options = new Join().id("pod-0").returnWithin(Duration.ofHours(1));
    Task first = start(() -> client.join(name, "", 1, options, this::hold));
    started.take();
    first.thread().interrupt();
    first.failure(InterruptedException.class);
    assertEquals(1, shown().number("waiting"));
    start(() -> client.join(name, "", 1, options, this::hold));
    started.take();
  }

  @Test
  void wrongTermsEndTheCall() throws Exception {
    start(() -> client.join(name, "", 1, this::hold));
    started.take();
    fails("lockModeMismatch", () -> client.join(name, "", 2, this::hold));
    fails("invalidArgument", () -> client.join(name, "", -1, this::hold));
    fails("invalidArgument", () -> client.join(name + "/none", "", 0, this::hold));
    fails("invalidArgument", () -> client.join(name, "", 1, new Join().returnWithin(Duration.ofHours(1)), this::hold));
    fails("invalidArgument", () -> client.join("a/@b", ""));
    fails("invalidArgument", () -> client.group("a/@b"));
    client.close();
    fails("cancelled", () -> client.join(name, ""));
  }

  @Test
  void theLossOfAnEnclosingLockEndsTheWorker() throws Exception {
    var outer = new CompletableFuture<Hold>();
    Task holder = start(() -> client.lock(name, lock -> {
      outer.complete(lock);
      client.join(name, "", 1, shard -> {
        started.add(shard);
        awaitInterrupt();
        outer.obtrudeValue(shard.isHeld() ? null : shard);
      });
    }));
    Shard shard = started.take();
    breakLock(outer.get());
    holder.failure(LockLostException.class);
    assertSame(shard, outer.get());
  }

  @Test
  void aShardDoesNotWaitForALockAroundItsWorker() {
    fails("lockBusy", () -> client.lock(name, outer ->
        client.join(name, "", 1, shard -> client.lock(name, inner -> {}))));
  }

  /** A virtual thread stalls so while the application keeps all carriers busy. */
  @Test
  void aLostSessionStopsTheWorkWhileTheCallersThreadIsStalled() throws Exception {
    var stopped = new Semaphore(0);
    var stalled = new Thread(new FutureTask<Void>(() -> {
      client.join(name, "", 2, shard -> {
        started.add(shard);
        awaitInterrupt();
        stopped.release();
      });
      return null;
    })) {
      private int calls;

      @Override
      public ClassLoader getContextClassLoader() {
        // It stalls at the start of the second shard, until the work of the first is stopped.
        Class<?> caller = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).getCallerClass();
        if (caller == Worker.class && ++calls == 2) stopped.acquireUninterruptibly();
        return super.getContextClassLoader();
      }
    };
    stalled.start();
    long token = started.take().token();
    call(new Request("DELETE", "/v1/sessions/" + client.group(name).workers().get(0).session()));
    eventually(() -> started.take().token() > token);
  }

  @Test
  void aLeaseKeepsItsKeysAliveUntilItsWorkEnds() throws Exception {
    client.lease(Duration.ofHours(1), lease -> {
      client.put(name + "/put", "", Put.lease(lease));
      client.txn(new Txn().then(Txn.Op.put(name + "/txn", "", Put.lease(lease))));
      client.lease(Duration.ofHours(1), inner -> client.increment(name + "/inner", 1, Put.lease(inner)));
      assertEquals(2, client.list(Keys.prefix(name)).items().size());
      fails("invalidArgument", () -> Put.guard(lease));
    });
    assertEquals(List.of(), client.list(Keys.prefix(name)).items());
  }

  @Test
  void aLeaseStopsItsWorkAtALossAndHidesNoGuard() throws Exception {
    losing(() -> client.lease(Duration.ofSeconds(10), lease -> {
      coordctl("lease", "revoke", lease.id());
      untilInterrupted();
    }));
    losing(() -> client.lock(name, new LockOptions().ttl(Duration.ofHours(1)), lock -> {
      breakLock(lock);
      client.lease(Duration.ofHours(1), lease -> fails("staleToken", () -> client.put(name, "", Put.lease(lease))));
    }));
  }

  private void hold(Shard shard) throws InterruptedException {
    started.add(shard);
    untilInterrupted();
  }

  private Json shown() {
    return call(new Request("GET", "/v1/groups/").with("name", name));
  }

  private static void silencePolls(Relay relay) {
    relay.delayMillis = 60_000;
    relay.rule = request -> request.contains("version=") ? Treatment.DELAY : Treatment.PASS;
  }

  private static void breakShard(Shard shard) {
    call(breaking(shard).with("skip_delay", true));
  }
}
