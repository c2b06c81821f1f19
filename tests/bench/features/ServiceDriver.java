import coord.*;
import java.util.*;

/** Adds views and groups to the driver. It is a separate file because the release's client may lack them. */
class ServiceDriver extends Driver {
  public static void main(String[] arguments) throws Exception {
    new ServiceDriver().serve();
  }

  @Override
  int round(String feature) throws Exception {
    if (feature.equals("group")) return group();
    if (!feature.equals("view")) return super.round(feature);
    try (View view = client.view(prefix)) {
      return right(view.snapshot().items().values());
    }
  }

  int group() {
    Set<Integer> started = new HashSet<>();
    Thread worker = Thread.currentThread();
    try {
      client.join(keys.get(0), "", keys.size(), shard -> {
        synchronized (started) {
          if (started.add(shard.number()) && started.size() == keys.size()) worker.interrupt();
        }
      });
    } catch (InterruptedException left) {
      return started.size();
    }
    return 0;
  }
}
