package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import coord.Relay.Treatment;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Without TLS, credentials go only to an address at which a member has responded in plain text. */
final class PlainTextTest extends Support {
  private static final String SECURED = System.getenv("COORDCTL_ENDPOINTS");
  private static final String PLAIN = System.getenv("PLAIN_MEMBER");
  private static final String OPEN = System.getenv("OPEN_MEMBER");
  private static final String TOKEN = System.getenv("PLAIN_TOKEN");

  @Test
  void aClientThatLacksTheCaRevealsNothingAndNamesTheRemedy() throws Exception {
    for (Settings login : logins()) {
      try (Relay one = relay(SECURED); Relay two = relay(SECURED);
          Client single = through(login, one); Client both = through(login, one, two)) {
        for (Client each : List.of(single, both)) {
          String message = fails("tls", () -> each.put(name, "")).getMessage();
          assertTrue(message.matches(".*accepts only TLS.*COORDCTL_LOGIN.*COORDCTL_TLS_CA.*"), message);
          fails("tls", () -> each.get(name));
        }
        assertEquals(List.of(), credentials(one));
        assertEquals(List.of(), credentials(two));
      }
    }
  }

  @Test
  void aProxysPageIsNoMembersResponse() throws Exception {
    for (Settings login : logins()) {
      try (Relay relay = relay(PLAIN)) {
        relay.rule = request -> Treatment.STRANGERS_JSON;
        try (Client other = through(login, relay)) {
          Task write = start(() -> other.put(name, ""));
          eventually(() -> relay.requests.size() >= 6);
          assertEquals(List.of(), credentials(relay));
          relay.treat("GET /livez", Integer.MAX_VALUE, Treatment.NOT_FOUND);  // it passes on only the API
          write.join();
        }
      }
    }
  }

  @Test
  void anAddressIsAskedOnceWithOrWithoutAccessControl() throws Exception {
    for (String member : List.of(PLAIN, OPEN)) {
      try (Relay relay = relay(member); Client other = through(plain().password("root", "secret"), relay)) {
        other.put(name, "");
        assertTrue(relay.requests.get(0).startsWith("GET /livez "));
        relay.requests.clear();
        relay.treat("PUT", 1, Treatment.CUT);
        other.put(name, "");
        assertEquals(0, relay.count("GET"));
      }
    }
  }

  @Test
  void aClientWithoutCredentialsDoesNotAsk() throws Exception {
    try (Relay relay = relay(OPEN); Client other = through(plain(), relay)) {
      other.get(name);
      assertEquals(0, relay.count("GET /livez"));
    }
  }

  @Test
  void aFailoverOfCallsRenewalsAndWatchesRevealsNothing() throws Exception {
    for (String target : List.of(SECURED, OPEN, PLAIN)) {
      try (Relay first = relay(PLAIN); Relay second = relay(target)) {
        second.rule = request -> Treatment.BAD_GATEWAY;
        try (Client other = through(plain().token(TOKEN).ttl(Duration.ofSeconds(15)), first, second)) {
          other.lock(name, lock -> {
            Watch watch = other.watch(Keys.prefix(name), other.put(name, ""));
            second.rule = request -> target.equals(PLAIN) ? Treatment.STRANGER : Treatment.PASS;
            first.rule = request -> Treatment.BAD_GATEWAY;
            Task update = start(watch::next);
            Task write = start(() -> other.put(name, ""));
            eventually(() -> first.count("POST /v1/renew") >= 3);
            first.rule = request -> Treatment.PASS;
            write.join();
            update.join();
          });
        }
        assertEquals(List.of(), credentials(second));
      }
    }
  }

  @Test
  void aFailoverReachesAMemberThatWasDownAtFirst() throws Exception {
    try (Relay first = relay(PLAIN); Relay second = relay(PLAIN)) {
      second.rule = request -> Treatment.BAD_GATEWAY;
      try (Client other = through(plain().password("root", "secret"), first, second)) {
        other.get(name);
        first.rule = second.rule;
        second.requests.clear();
        second.rule = request -> Treatment.PASS;
        other.put(name, "");
        assertTrue(second.requests.get(0).startsWith("GET "), second.requests::toString);
      }
    }
  }

  private static List<Settings> logins() throws IOException {
    return List.of(plain().password("root", "secret"), plain().token(TOKEN),
        plain().passwordFile("root", Files.writeString(Path.of("plain.password"), "secret")),
        plain().tokenFile(Files.writeString(Path.of("plain.token"), TOKEN)));
  }

  private static Settings plain() {
    return new Settings(Map.of("COORDCTL_TIMEOUT", "20s"));
  }

  private static Relay relay(String member) throws IOException {
    var relay = new Relay();
    relay.upstream = member;
    return relay;
  }

  private static Client through(Settings settings, Relay... relays) {
    return new Client(settings.endpoints(Stream.of(relays).map(Relay::address).collect(Collectors.joining(","))));
  }

  private static List<String> credentials(Relay relay) {
    return relay.requests.stream().filter(each -> each.matches("(?is).*(authorization|password).*")).toList();
  }
}
