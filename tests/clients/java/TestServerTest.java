package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.BufferedReader;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** The server for applications' tests. */
@Execution(ExecutionMode.CONCURRENT)
final class TestServerTest extends Support {
  /** A test that never closes its server. */
  public static void main(String[] arguments) throws Exception {
    System.out.println(new TestServer().endpoint());
    untilInterrupted();
  }

  @Test
  void itBreaksEachKindOfHold() throws Exception {
    try (var server = new TestServer()) {
      Client own = server.client();
      LockOptions lasting = new LockOptions().ttl(Duration.ofHours(1));
      fails("lockNotFound", () -> server.breakLock(name));
      fails("lockNotFound", () -> server.breakShard(name, 0));
      losing(() -> own.lock(name, lasting, lock -> server.breakLock(name)));
      losing(() -> own.campaign(name, "", lasting, leadership -> server.breakElection(name)));
      var tokens = new LinkedBlockingQueue<Long>();
      start(() -> own.join(name, "", 1, shard -> tokens.add(shard.token())));
      long first = tokens.take();
      server.breakShard(name, 0);
      assertTrue(tokens.take() > first);
    }
  }

  @Test
  void afterItsBreakTheNextHolderStartsAtOnceUnlessTheHoldHasADelay() throws Exception {
    try (var server = new TestServer()) {
      Client own = server.client();
      for (Duration delay : List.of(Duration.ZERO, Duration.ofMinutes(10))) {
        String held = name + delay;
        var started = new Semaphore(0);
        var mayEnd = new Semaphore(0);
        Client.Work<Hold, RuntimeException> work = hold -> {
          started.release();
          mayEnd.acquireUninterruptibly();
        };
        start(() -> own.lock(held, new LockOptions().delay(delay), work));
        start(() -> own.join(held, "", 1, new Join().delay(delay), work::run));
        started.acquire(2);
        server.breakLock(held);
        server.breakShard(held, 0);
        assertEquals(delay.isZero(), own.tryLock(held, lock -> {}));
        try (var router = new Client(server.settings())) {
          assertEquals(delay.isZero(), router.group(held).ownerOf("key").isPresent());
        }
        mayEnd.release(10);
      }
    }
  }

  @Test
  void itKeepsItsDataThroughAnOutageAndClosesItsClients() {
    var server = new TestServer();
    Client own = server.client();
    try (server; var hasty = new Client(server.settings().timeout(Duration.ofMillis(200)))) {
      own.put(name, "kept");
      try (var outage = server.outage()) {
        assertThrows(CoordException.class, () -> hasty.get(name));
        Thread.currentThread().interrupt();  // as for work that has lost its lock in the outage
      }
      assertTrue(Thread.interrupted());
      assertEquals("kept", own.get(name).orElseThrow().value());
    }
    fails("cancelled", () -> own.get(name));
    assertThrows(IllegalStateException.class, server::start);
    server.close();
  }

  @Test
  void aFailedStartShowsTheLog() {
    String message = assertThrows(IllegalStateException.class, () -> new TestServer("--no-such-flag")).getMessage();
    assertTrue(message.contains("no-such-flag"), message);
  }

  @Test
  void aKilledJvmLeavesNoMemberAndNoData(@TempDir Path folder) throws Exception {
    Process jvm = new ProcessBuilder(ProcessHandle.current().info().command().orElseThrow(),
        "-Djava.io.tmpdir=" + folder, "-cp", System.getProperty("java.class.path"), getClass().getName()).start();
    try (BufferedReader output = jvm.inputReader()) {
      String endpoint = output.readLine();
      jvm.destroyForcibly();
      eventually(() -> folder.toFile().list().length == 0);
      try (var late = new Client(new Settings().endpoints(endpoint).timeout(Duration.ofMillis(200)))) {
        assertThrows(CoordException.class, () -> late.get(name));
      }
    } finally {
      jvm.destroyForcibly();
    }
  }
}
