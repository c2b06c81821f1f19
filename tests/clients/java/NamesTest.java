package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Security;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

/** Host names, which the JVM resolves by the file "hosts". The member's certificate has some of them. */
final class NamesTest extends Support {
  private static final String PORT = ":" + System.getenv("COORDCTL_ENDPOINTS").split(":")[1];

  @Test
  void aCertificateMustHaveTheNameAlsoIfThatHasAnUnderscore() throws Exception {
    Files.writeString(Path.of("hosts"), "127.0.0.1 coord stack_coord stack_other a_1.wild.test a_1.b.wild.test\n");
    for (String host : List.of("coord", "stack_coord", "a_1.wild.test")) get(host + PORT);
    for (String host : List.of("stack_other", "a_1.b.wild.test")) fails("tls", () -> get(host + PORT));
  }

  @Test
  void anOutageThatTheCacheMayCauseNamesTheSetting() throws Exception {
    List<String> hints = new CopyOnWriteArrayList<>();
    Logger log = Logger.getLogger("coord");
    log.setFilter(entry -> entry.getMessage().contains("networkaddress.cache.ttl") && hints.add(entry.getMessage()));
    Files.writeString(Path.of("hosts"), "127.0.0.2 moved.wild.test\n");
    assertTrue(outage("moved.wild.test") && hints.remove(0).contains("moved.wild.test"));
    Files.writeString(Path.of("hosts"), "127.0.0.1 moved.wild.test\n");
    assertTrue(outage("moved.wild.test") && hints.remove(0).contains("moved.wild.test"));
    assertTrue(outage("127.0.0.2"));
    get("moved.wild.test" + PORT + ",127.0.0.1" + PORT);
    try (var other = new Client(new Settings().endpoints("moved.wild.test" + PORT + ",127.0.0.1" + PORT))) {
      losing(() -> other.lease(Duration.ofSeconds(6), lease -> {
        call(new Request("DELETE", "/v1/sessions/" + lease.id()));  // no outage, although the name is silent
        untilInterrupted();
      }));
    }
    Security.setProperty("networkaddress.cache.ttl", "1");
    assertTrue(outage("unknown.wild.test"));
    assertEquals(List.of(), hints);
    log.setFilter(null);
  }

  /** Closing the client waits for its log. */
  private boolean outage(String host) {
    try (var other = new Client(new Settings().endpoints(host + PORT).timeout(Duration.ofMillis(300)))) {
      other.get(name);
      return false;
    } catch (CoordException e) {
      return e.is("unreachable", "deadlineExceeded");
    }
  }

  private void get(String endpoints) {
    try (var other = new Client(new Settings().endpoints(endpoints))) {
      other.get(name);
    }
  }
}
