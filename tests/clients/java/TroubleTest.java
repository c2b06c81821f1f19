package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;

import coord.Relay.Treatment;
import java.io.IOException;
import java.time.Duration;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** The rules of a worker that take 10 s or more. */
@Execution(ExecutionMode.CONCURRENT)
final class TroubleTest extends Support {
  private static final Join HANDLED = new Join().onError((shard, error) -> {});

  private final AtomicInteger runs = new AtomicInteger();
  private final Semaphore mayEnd = new Semaphore(0);

  @Test
  void workThatHangsAfterABreakIsMarked() throws Exception {
    hangAfterABreak(HANDLED);
    eventually(() -> trouble().equals("hung"));
    endTheHang();
    eventually(() -> trouble().isEmpty());
  }

  @Test
  void withoutAHandlerItsWorkerLeavesUntilItHasEnded() throws Exception {
    hangAfterABreak(new Join());
    eventually(() -> client.group(name).workers().isEmpty());
    endTheHang();
  }

  @Test
  void aMarkEndsWhenTheWorkHasRecovered() throws Exception {
    start(() -> client.join(name, "", 1, HANDLED, shard -> {
      if (runs.incrementAndGet() == 1) throw new IOException();
      untilInterrupted();
    }));
    eventually(() -> runs.get() == 2 && trouble().equals("failing"));
    eventually(() -> trouble().isEmpty());
  }

  @Test
  void aLossStartsTheDelayEvenIfTheClusterCanStillBeReached() throws Exception {
    try (var relay = new Relay(); var own = new Client(relay.settings())) {
      Join options = new Join().ttl(Duration.ofSeconds(6)).delay(Duration.ofHours(1));
      start(() -> own.join(name, "", 1, options, shard -> {
        runs.incrementAndGet();
        relay.rule = request -> request.startsWith("POST /v1/renew") ? Treatment.BAD_GATEWAY : Treatment.PASS;
        awaitInterrupt();
        relay.rule = request -> Treatment.PASS;
      }));
      eventually(() -> runs.get() > 1 || runs.get() == 1 && shard().number("delay_ms") > 0);
      assertEquals(1, runs.get());
    }
  }

  @Test
  void aClosedViewStopsPolling() throws Exception {
    try (var relay = new Relay(); var own = new Client(relay.settings())) {
      own.view(name).close();
      Thread.sleep(5000);
      long polls = relay.count("GET /v1/kv/");
      client.put(name, "");
      Thread.sleep(3000);
      assertEquals(polls, relay.count("GET /v1/kv/"));
    }
  }

  @Test
  void anOpenViewOutlastsACollectionAndTheEndOfOthers() throws Exception {
    View open = client.view(name);
    View other = client.view(name);
    other.close();
    other.close();
    System.gc();
    Thread.sleep(5000);
    client.put(name, "");
    eventually(() -> open.get(name).isPresent());
  }

  private void hangAfterABreak(Join options) throws Exception {
    start(() -> client.join(name, "", 1, options, shard -> {
      if (runs.incrementAndGet() == 1) mayEnd.acquireUninterruptibly();
    }));
    eventually(() -> runs.get() == 1);
    coordctl("group", "break", name, "0", "--skip-delay");
  }

  private void endTheHang() throws Exception {
    assertEquals(1, runs.get());
    mayEnd.release();
    eventually(() -> runs.get() == 2);
  }

  private Json shard() {
    return call(new Request("GET", "/v1/groups/").with("name", name)).objects("shards").get(0);
  }

  private String trouble() {
    Json shard = shard();
    return shard.has("trouble") ? shard.text("trouble") : "";
  }
}
