package coord;

import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;

/** A worker keeps 1,024 shards until the input ends, and proves that by a guarded write for each. */
final class ManyShards {
  private static final int SHARDS = 1024;

  private ManyShards() {}

  public static void main(String[] arguments) throws Exception {
    var holding = new CountDownLatch(SHARDS);
    var end = new CountDownLatch(1);
    var saved = new CountDownLatch(SHARDS);
    var runs = new AtomicInteger();
    var client = new Client();
    Group group = client.group("many");
    Support.Task worker = Support.start(() -> client.join("many", "worker", SHARDS, shard -> {
      runs.incrementAndGet();
      holding.countDown();
      end.await();
      client.put("many/" + shard.number(), "");
      saved.countDown();
      Support.untilInterrupted();
    }));
    holding.await();
    System.out.println("holding");
    System.in.readAllBytes();
    end.countDown();
    saved.await();
    int owned = group.workers().get(0).shards().size();
    client.close();
    worker.join();
    List<String> left = Support.clientThreads();
    System.out.println(runs + " runs, " + owned + " shards, threads " + left);
  }
}
