// Java's client and Curator, for sasl_test.py. Answers each line of input with one line:
//   plain ADDRESSES, curator ADDRESSES   the outcomes of some requests with ACLs
//   lead ADDRESSES                       starts two candidates for a latch, of which the first leads
//   check                                after a write: the first one's session, and all changes of leadership

import java.util.*;
import java.util.concurrent.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.imps.DefaultACLProvider;
import org.apache.curator.framework.recipes.leader.*;
import org.apache.curator.framework.state.SessionConnectionStateErrorPolicy;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.*;
import org.apache.zookeeper.data.*;

public class Clients {
  static final List<ACL> OWN = ZooDefs.Ids.CREATOR_ALL_ACL;
  static final List<ACL> FOREIGN = Arrays.asList(new ACL(ZooDefs.Perms.ALL, new Id("sasl", "somebody")));
  static final BlockingQueue<String> changes = new LinkedBlockingQueue<>();
  static CuratorFramework leader;

  static String outcomes(Callable<?>... calls) throws Exception {
    var all = new ArrayList<Object>();
    for (var call : calls) {
      try {
        all.add(call.call());
      } catch (KeeperException refusal) {
        all.add(refusal.code());
      }
    }
    return all.toString().replace("\n", "");
  }

  static CuratorFramework connect(String addresses) {
    var client = CuratorFrameworkFactory.builder().connectString(addresses).sessionTimeoutMs(30000)
        .retryPolicy(new RetryForever(100)).connectionStateErrorPolicy(new SessionConnectionStateErrorPolicy())
        .aclProvider(new DefaultACLProvider() {
          public List<ACL> getAclForPath(String path) { return OWN; }
        }).build();
    client.start();
    return client;
  }

  static String plain(String addresses) throws Exception {
    var states = new LinkedBlockingQueue<Object>();
    try (var client = new ZooKeeper(addresses, 30000, event -> states.add(event.getState()))) {
      return outcomes(
          () -> client.create("/plain", null, OWN, CreateMode.EPHEMERAL), states::take, states::take,
          () -> client.getACL("/plain", null),
          () -> Optional.ofNullable(client.whoAmI()).stream().flatMap(List::stream)
              .map(id -> id.getAuthScheme() + ":" + id.getUser()).sorted().toList(),
          () -> client.setACL("/plain", FOREIGN, -1).getAversion(), () -> client.getData("/plain", false, null));
    }
  }

  static String curator(String addresses) throws Exception {
    try (var client = connect(addresses)) {
      return outcomes(
          () -> client.create().withMode(CreateMode.EPHEMERAL).forPath("/curator"),
          () -> client.getACL().forPath("/curator"),
          () -> client.setACL().withACL(FOREIGN).forPath("/curator").getAversion(),
          () -> client.setData().forPath("/curator"));
    }
  }

  static void campaign(CuratorFramework client, String name) throws Exception {
    var latch = new LeaderLatch(client, "/latch");
    latch.addListener(new LeaderLatchListener() {
      public void isLeader() { changes.add(name + " leads"); }
      public void notLeader() { changes.add(name + " stops"); }
    });
    latch.start();
  }

  static String lead(String addresses) throws Exception {
    campaign(leader = connect(addresses), "first");
    var change = changes.take();
    campaign(connect(addresses), "second");
    return change;
  }

  static String check() throws Exception {
    leader.setData().forPath("/latch");
    return leader.getZookeeperClient().getZooKeeper().getSessionId() + " " + changes;
  }

  public static void main(String[] arguments) throws Exception {
    for (var in = new Scanner(System.in); in.hasNext(); ) {
      System.out.println(switch (in.next()) {
        case "plain" -> plain(in.next());
        case "curator" -> curator(in.next());
        case "lead" -> lead(in.next());
        default -> check();
      });
    }
    System.exit(0);
  }
}
