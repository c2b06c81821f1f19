// Three candidates for one leader latch, for the script `curator`. Each line of input is answered with the sessions
// of those that lead.

import java.util.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.retry.RetryForever;

public class Latches {
  public static void main(String[] arguments) throws Exception {
    var latches = new HashMap<CuratorFramework, LeaderLatch>();
    for (int i = 0; i < 3; i++) {
      var curator = CuratorFrameworkFactory.newClient(arguments[0], 6000, 6000, new RetryForever(100));
      curator.start();
      latches.put(curator, new LeaderLatch(curator, "/service/latch"));
      latches.get(curator).start();
    }
    while (System.in.read() != -1) {
      for (var each : latches.entrySet()) {
        if (!each.getValue().hasLeadership()) continue;
        System.out.print(each.getKey().getZookeeperClient().getZooKeeper().getSessionId() + " ");
      }
      System.out.println();
    }
    System.exit(0);
  }
}
