package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** A work that closes its own client. No test can wait for that client's timeout or TTL. */
@Execution(ExecutionMode.CONCURRENT)
final class CloseTest extends Support {
  private final Client own = new Client(new Settings().timeout(Duration.ofSeconds(70)).ttl(Duration.ofHours(1)));

  @Test
  void theOtherShardsSaveBeforeItReturnsAndAllAreReleased() throws Exception {
    var running = new CountDownLatch(4);
    own.join(name, "", 4, shard -> {
      running.countDown();
      if (shard.number() > 0) {
        saveAtTheStop();
        return;
      }
      running.await();
      own.close();
      awaitStop(shard);
      own.put(name + "/seen", client.get(name).orElseThrow().value());
    });
    assertEquals("3", client.get(name + "/seen").orElseThrow().value());
    assertEquals(List.of(), client.group(name).workers());
    eventually(this::hasEnded);
  }

  @Test
  void twoWorksThatBothCloseKeepTheirLocksUntilTheyReturn() throws Exception {
    var running = new CountDownLatch(2);
    List<Task> works = Stream.of("/a", "/b").map(each -> start(() -> own.lock(name + each, lock -> {
      running.countDown();
      while (running.getCount() > 0) Thread.yield();
      own.close();
      awaitStop(lock);
      assertFalse(client.tryLock(name + each, other -> {}));
      own.increment(name, 1);
    }))).toList();
    works.forEach(each -> assertEquals("cancelled", each.failure(CoordException.class).code()));
    assertEquals("2", client.get(name).orElseThrow().value());
    assertTrue(client.tryLock(List.of(name + "/a", name + "/b"), TRY, lock -> {}));
    eventually(this::hasEnded);
  }

  @Test
  void anErrorHandlerDoesNotWaitForALockAroundItsWorker() throws Exception {
    var running = new CountDownLatch(1);
    Join options = new Join().onError((shard, error) -> own.close());
    fails("cancelled", () -> own.lock(name, outer -> own.join(name, "", 2, options, shard -> {
      if (shard.number() == 0) {
        running.await();
        throw new IOException("fatal");
      }
      running.countDown();
      saveAtTheStop();
    })));
    assertEquals("1", client.get(name).orElseThrow().value());
    assertTrue(client.tryLock(name, lock -> {}));
  }

  @Test
  void aJobThatClosesAndReturnsAtOnceIsNotDone() throws Exception {
    assertThrows(CoordException.class, () -> own.runOnce(name, Job.id("1"), run -> own.close()));
    assertFalse(Thread.interrupted());
    assertTrue(client.runOnce(name, Job.id("1"), run -> {}));
  }

  private void saveAtTheStop() throws InterruptedException {
    awaitInterrupt();
    Thread.sleep(300);
    own.increment(name, 1);
  }

  private static void awaitStop(Hold hold) {
    while (!hold.isStopped()) Thread.yield();
    Thread.interrupted();
  }

  private boolean hasEnded() {
    try {
      own.get(name);
      return false;
    } catch (CoordException e) {
      return e.is("cancelled");
    }
  }
}
