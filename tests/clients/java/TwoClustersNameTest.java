package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Host names with several IP addresses, which the JVM resolves by the file "hosts". */
final class TwoClustersNameTest extends Support {
  private static final String OWN = System.getenv("COORDCTL_ENDPOINTS");
  private static final String OTHER = System.getenv("OTHER_CLUSTER");
  /** A client takes its addresses in a random order. */
  private static final int ORDERS = 8;

  private final List<Relay> relays = new ArrayList<>();

  @AfterEach
  void closeRelays() throws IOException {
    for (Relay each : relays) each.close();
  }

  @Test
  void aNameOfTwoClustersIsRefused() throws Exception {
    String both = nameOf(OWN, OTHER);
    relays.get(1).delayMillis = 200;
    relays.get(1).treat("", Integer.MAX_VALUE, Relay.Treatment.DELAY);
    for (int i = 0; i < ORDERS; i++) {
      try (var torn = clientOf(i % 2 == 0 ? both : both + "," + OWN)) {
        fails("wrongCluster", () -> torn.lock(name, lock -> fail()));
      }
    }
    relays.forEach(each -> assertEquals(0, each.count("POST")));
  }

  @Test
  void aNameCountsOnceForTheMajority() throws Exception {
    String foreign = nameOf(OTHER, OTHER, OTHER);
    try (var second = new Relay()) {
      client.lock(name, lock -> {
        for (int i = 0; i < ORDERS; i++) {
          try (var rival = clientOf(foreign + "," + OWN + "," + second.address())) {
            assertFalse(rival.tryLock(name, inner -> {}));
          }
        }
      });
    }
  }

  @Test
  void anAddressThatIsDeadSilentOrUnjoinedIsIgnored() throws Exception {
    String mixed = nameOf(OWN, OWN, OWN, OWN);
    relays.get(0).close();
    relays.get(1).treat("", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
    relays.get(2).edit = response -> response.replaceFirst("(?i)coord-cluster: \\w+", "Coord-Cluster: 0");
    for (int i = 0; i < ORDERS / 2; i++) {
      try (var patient = clientOf(mixed)) {
        patient.get(name);
      }
    }
  }

  @Test
  void aSilentAddressDelaysNothingIfMostRespond() throws Exception {
    String headless = nameOf(OWN, OWN, OWN);
    relays.get(0).treat("GET /livez", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
    long fastest = Long.MAX_VALUE;
    for (int i = 0; i < ORDERS; i++) {
      try (var quick = clientOf(headless)) {
        long began = Clock.now();
        quick.get(name);
        fastest = Math.min(fastest, Clock.now() - began);
      }
    }
    assertTrue(fastest < 1000, fastest + " ms");
  }

  /** Returns an endpoint whose IP addresses have a relay to each of these members. */
  private String nameOf(String... members) throws IOException {
    var lines = new ArrayList<String>();
    for (String each : members) {
      String ip = "127.0.0." + (relays.size() + 1);
      relays.add(new Relay(ip, relays.isEmpty() ? 0 : relays.get(0).port()));
      relays.get(relays.size() - 1).upstream = each;
      lines.add(ip + " " + name + ".test");
    }
    Files.write(Path.of("hosts"), lines);
    return name + ".test:" + relays.get(0).port();
  }

  private static Client clientOf(String endpoints) {
    return new Client(new Settings().endpoints(endpoints).timeout(Duration.ofSeconds(30)));
  }
}
