package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.time.Duration;
import org.junit.jupiter.api.Test;

/** Responses that arrive at 10 KB a second. */
final class DownloadsTest extends Support {
  @Test
  void aSlowDownloadGetsNoRivalButAStalledOneDoes() throws IOException {
    client.put(name, "x".repeat(30_000));
    try (var relay = new Relay(); var reader = new Client(relay.settings())) {
      relay.treat("GET /v1/kv/", 9, Relay.Treatment.TRICKLE);
      assertEquals(30_000, reader.get(name).orElseThrow().bytes().length);
      assertEquals(1, relay.count("GET /v1/kv/"));
      relay.treat("GET /v1/kv/", 1, Relay.Treatment.STALL_HALFWAY);
      assertEquals(30_000, reader.get(name).orElseThrow().bytes().length);
      assertEquals(3, relay.count("GET /v1/kv/"));
    }
  }

  @Test
  void onlyAWatchsDownloadOutlastsTheTimeout() throws Exception {
    long revision = client.put(name, "x".repeat(100_000));
    try (var relay = new Relay(); var reader = new Client(relay.settings().timeout(Duration.ofSeconds(2)))) {
      relay.treat("GET /v1/kv/", 9, Relay.Treatment.TRICKLE);
      assertEquals(100_000, reader.watch(Keys.of(name), revision - 1).next().get(0).item().bytes().length);
      assertEquals(1, relay.count("GET /v1/kv/"));
      fails("deadlineExceeded", () -> reader.get(name));
    }
  }
}
