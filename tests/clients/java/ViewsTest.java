package coord;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import coord.Relay.Treatment;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Local copies of a prefix. */
@Execution(ExecutionMode.CONCURRENT)
final class ViewsTest extends Support {
  @Test
  void theFirstUpdateHasAllKeysAndLaterOnesAreMerged() throws Exception {
    client.put(name + "/kept", "1", Put.ttl(Duration.ofHours(1)));
    client.put(name + "/gone", "2");
    client.put(name + "-beside", "3");
    try (View view = client.view(name + "/")) {
      View.Update first = view.next();
      assertEquals(List.of("2", "1"), values(first.changed()));
      assertEquals(Optional.empty(), view.get(name + "/kept").orElseThrow().remaining());
      client.put(name + "/new", "4");
      client.put(name + "/brief", "5");
      client.delete(Keys.of(name + "/brief"));
      client.delete(Keys.of(name + "/gone"));
      long last = client.put(name + "/new", "6");
      eventually(() -> view.snapshot().revision() >= last);
      View.Update merged = view.next();
      assertEquals(List.of("6"), values(merged.changed()));
      assertEquals(List.of("2"), values(merged.deleted()));
      assertTrue(merged.current());
      assertEquals(List.of(name + "/gone", name + "/kept"), List.copyOf(first.snapshot().items().keySet()));
      assertThrows(UnsupportedOperationException.class, () -> view.snapshot().items().clear());
    }
  }

  @Test
  void keysThatAreNotUtf8StayApartAndNameTheirBytes() throws Exception {
    // The last ones are a surrogate in three bytes, half a character, and the replacement character itself.
    List<String> ends = List.of("gA==", "gQ==", "8J+SqYA=", "7bKA", "ww==", "77+9");
    for (String each : ends) {
      byte[] key = (name + new String(Base64.getDecoder().decode(each), ISO_8859_1)).getBytes(ISO_8859_1);
      call(new Request("PUT", "/v1/kv/").with("key", key).body(each.getBytes(ISO_8859_1)));
    }
    try (View view = client.view(name)) {
      List<KeyValue> all = view.next().changed();
      assertEquals(Set.copyOf(ends), Set.copyOf(values(all)));
      for (KeyValue each : all) {
        assertEquals(each.toString(), client.get(each.key()).orElseThrow().toString());
        assertTrue(client.cas(each.key(), each.value(), "new"));
        assertEquals(each.key(), view.next().changed().get(0).key());
        assertEquals(1, client.delete(Keys.of(each.key())));
        assertEquals(each.key(), view.next().deleted().get(0).key());
      }
      assertEquals(List.of(), client.list(Keys.prefix(name)).items());
    }
    fails("invalidArgument", () -> client.get(name + "\uDCC3\uDCA9"));  // a second name for a key that is UTF-8
  }

  @Test
  void aViewThatIsCutOffSaysSoAndCatchesUpAcrossACompaction() throws Exception {
    try (var server = new TestServer(); var relay = new Relay()) {
      relay.upstream = server.endpoint();
      Client writer = server.client();
      writer.put("old", "1");
      try (var reader = new Client(relay.settings().timeout(Duration.ofSeconds(1))); View view = reader.view("")) {
        view.next();
        relay.rule = request -> Treatment.BAD_GATEWAY;
        eventually(() -> relay.count("GET /v1/kv/") > 4 && !view.isCurrent());
        assertFalse(view.next().current());
        writer.delete(Keys.of("old"));
        writer.put("new", "2");
        coordctl("--endpoints", server.endpoint(), "compact", Long.toString(writer.put("new", "3")));
        assertEquals("1", view.get("old").orElseThrow().value());
        relay.rule = request -> Treatment.PASS;
        View.Update update = view.next();
        assertEquals(List.of("3"), values(update.changed()));
        assertEquals(List.of("1"), values(update.deleted()));
        assertTrue(update.current());
      }
    }
  }

  @Test
  void aViewWaitsThroughAnOutageAndIsCurrentAfterAQuietOne() throws Exception {
    try (var server = new TestServer(); var reader = new Client(server.settings().timeout(Duration.ofSeconds(1)))) {
      View view = reader.view("config/");
      Task later;
      try (var outage = server.outage()) {
        later = start(() -> reader.view("other/").close());
        Task interrupted = start(() -> reader.view("other/"));
        eventually(() -> !view.isCurrent());
        interrupted.thread().interrupt();
        interrupted.failure(InterruptedException.class);
        assertFalse(later.end().isDone());
      }
      later.join();
      eventually(view::isCurrent);
    }
  }

  @Test
  void viewsOfOnePrefixShareAPollButNotTheirEnd() throws Exception {
    try (var relay = new Relay(); var reader = new Client(relay.settings())) {
      relay.delayMillis = 30_000;
      relay.rule = request -> request.contains("after=") ? Treatment.DELAY : Treatment.PASS;
      View first = reader.view(name);
      for (int count = 0; count < 30; count++) {
        client.put(name, "" + count);
        assertEquals("" + count, reader.view(name).get(name).orElseThrow().value());
        assertEquals(Optional.empty(), reader.group(name).ownerOf("key"));
      }
      assertTrue(relay.requests.stream().filter(each -> each.contains("after=")).count() < 20);
      assertTrue(relay.requests.stream().filter(each -> each.contains("key=_coord")).count() < 15);
      reader.view(name).close();
      assertEquals("29", first.get(name).orElseThrow().value());
    }
  }

  @Test
  void closingAViewOrItsClientFailsItsReads() throws Exception {
    View closed = client.view(name);
    View other = client.view(name);
    checkEnd(closed, closed);
    checkEnd(other, client);
  }

  @Test
  void aPermanentErrorEndsTheView() throws Exception {
    try (var relay = new Relay(); var reader = new Client(relay.settings())) {
      View view = reader.view(name);
      view.next();
      relay.rule = request -> Treatment.UNAUTHENTICATED;
      fails("unauthenticated", () -> {
        while (true) view.next();
      });
      fails("unauthenticated", view::snapshot);
      fails("unauthenticated", () -> reader.view(name));
    }
  }

  private void checkEnd(View view, AutoCloseable closed) throws Exception {
    view.next();
    Task waiter = start(view::next);
    eventually(() -> waiter.thread().getState() == Thread.State.WAITING);
    closed.close();
    assertEquals("cancelled", waiter.failure(CoordException.class).code());
    fails("cancelled", () -> view.get(name));
    assertFalse(view.isCurrent());
  }

  private static List<String> values(List<KeyValue> items) {
    return items.stream().map(KeyValue::value).toList();
  }
}
