package coord;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import coord.CoordException.Outcome;
import coord.Txn.Compare;
import coord.Txn.Op;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Logger;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Keys, transactions, watches, and the outcomes of writes. */
final class KeysTest extends Support {
  @Test
  void anyKeyAndValueComeBack() {
    byte[] bytes = {0, -1, '"', 10};
    for (String key : List.of("..", "a//b/../c", "a b+c%2F?&=#\n", "größe😀")) {
      long revision = client.put(key, bytes);
      KeyValue item = client.get(key).orElseThrow();
      assertEquals(key, item.key());
      assertArrayEquals(bytes, item.bytes());
      assertEquals(revision, item.modRevision());
      assertEquals(1, client.delete(Keys.of(key)));
      assertTrue(client.get(key).isEmpty());
    }
  }

  @Test
  void aListingHasAllPages() {
    String large = "x".repeat(900_000);
    for (int i = 0; i < 6; i++) client.put(name + i, large);
    assertEquals(6, client.list(Keys.prefix(name)).items().size());
    assertEquals(List.of(name + 1, name + 2),
        client.list(Keys.range(name + 1, name + 3)).items().stream().map(KeyValue::key).toList());
    assertEquals(6, client.delete(Keys.prefix(name)));
    assertEquals(Outcome.NOT_APPLIED, fails("valueTooLarge", () -> client.put(name, new byte[1_500_000])).outcome());
  }

  @Test
  void aDeleteFromTheFirstKeyNeedsItsOwnWord() {
    try (var alone = new Client(new Settings().endpoints(System.getenv("OTHER_CLUSTER")))) {
      for (String key : List.of("a", "b", "c")) alone.put(key, "");
      for (Keys unset : List.of(Keys.prefix(""), Keys.range("", "z"), Keys.range("", ""), Keys.before(""))) {
        fails("invalidArgument", () -> alone.delete(unset));
        fails("invalidArgument", () -> alone.deleteUnguarded(unset));
        fails("invalidArgument", () -> alone.txn(new Txn().then(Op.delete(unset))));
      }
      fails("reversedRange", () -> alone.delete(Keys.range("a", "")));
      assertEquals(3, alone.list(Keys.range("", "z")).items().size());
      assertEquals(1, alone.delete(Keys.before("b")));
      assertEquals(2, alone.list(Keys.all()).items().size());
      assertEquals(2, alone.delete(Keys.all()));
      alone.put("a", "");
      assertEquals(1, alone.txn(new Txn().then(Op.delete(Keys.all()))).results().get(0).number());
    }
  }

  @Test
  void anIncrementKeepsTheExpiry() {
    assertEquals(1, client.increment(name, 1));
    assertEquals(2, client.increment(name, 1));
    assertFalse(expires());
    client.put(name, "5", Put.ttl(Duration.ofHours(1)));
    assertEquals(6, client.increment(name, 1));
    assertEquals(7, client.increment(name, 1, Put.unguarded()));
    assertTrue(expires());
    assertTrue(client.cas(name, "7", "8"));
    assertFalse(expires());
    client.put(name, "5", Put.ttl(Duration.ofHours(1)));
    client.txn(new Txn().then(Op.increment(name, 1)));
    assertTrue(expires());
  }

  @Test
  void anIncrementKeepsAnotherOwnersLease() {
    String lease = call(new Request("POST", "/v1/leases").json(Map.of("ttl", "1h"))).text("id");
    call(Store.request("PUT", Keys.of(name)).with("lease", lease).body(new byte[] {'1'}));
    assertEquals(2, client.increment(name, 1));
    call(new Request("DELETE", "/v1/leases/" + lease));
    assertTrue(client.get(name).isEmpty());
  }

  @Test
  void aRateLimitsWindowSurvivesItsRefunds() {
    fails("keyNotFound", () -> client.increment(name, -1, Put.keepLease()));
    assertEquals(1, client.increment(name, 1, Put.ttl(Duration.ofHours(1))));
    assertEquals(2, client.increment(name, 1, Put.ttl(Duration.ofHours(9))));
    assertEquals(1, client.increment(name, -1, Put.keepLease()));
    assertEquals(0, client.increment(name, -1));
    assertTrue(client.get(name).orElseThrow().remaining().orElseThrow().toHours() <= 1);
  }

  @Test
  void comparisonsChooseTheBranch() {
    assertTrue(client.cas(name, null, "a", Put.ttl(Duration.ofHours(1))));
    assertFalse(client.cas(name, null, "b"));
    assertFalse(client.cas(name, "b", "c"));
    assertTrue(client.cas(name, "a", "\"b\"\n", Put.keepLease()));
    KeyValue item = client.get(name).orElseThrow();
    assertTrue(item.remaining().orElseThrow().toMinutes() > 50);
    Txn txn = new Txn()
        .when(Compare.exists(name), Compare.version(name, "=", 2), Compare.modRevision(name, "<=", item.modRevision()),
            Compare.createRevision(name, "=", item.createRevision()))
        .then(Op.increment(name + "/n", Long.MAX_VALUE), Op.get(Keys.of(name)), Op.put(name, new byte[] {-1}))
        .otherwise(Op.delete(Keys.prefix(name)));
    List<Txn.OpResult> results = client.txn(txn).results();
    assertEquals(Long.MAX_VALUE, results.get(0).number());
    assertEquals("\"b\"\n", results.get(1).items().get(0).value());
    fails("numberOverflow", () -> client.increment(name + "/n", 1));
    Txn.Result second = client.txn(txn);
    assertFalse(second.succeeded());
    assertEquals(2, second.results().get(0).number());
  }

  @Test
  void writersShareNoNumber() throws Exception {
    List<Task> writers = Stream.generate(() -> start(() -> {
      for (int i = 0; i < 5; i++) client.increment(name, 1);
    })).limit(40).toList();
    for (Task each : writers) each.join();
    assertEquals("200", client.get(name).orElseThrow().value());
  }

  @Test
  void aRetriedWriteAppliesOnce() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      for (var treatment : List.of(Relay.Treatment.CUT, Relay.Treatment.BAD_GATEWAY, Relay.Treatment.STALL_HALFWAY)) {
        relay.treat("POST /v1/txn", 1, treatment);
        assertEquals(1, relayed.increment(name + treatment, 1));
      }
      assertTrue(relay.count("POST /v1/txn") >= 6);
    }
  }

  @Test
  void aRetryAfterTheLocksEndReturnsTheFirstResult() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      relay.treat("PUT", Integer.MAX_VALUE, Relay.Treatment.CUT);
      var writer = new ArrayList<Task>();
      client.lock(name, lock -> {
        writer.add(start(() -> relayed.put(name, "once", Put.guard(lock))));
        eventually(() -> client.get(name).isPresent());
      });
      relay.treat("", 0, Relay.Treatment.PASS);
      writer.get(0).join();
    }
  }

  @Test
  void anInterruptedWriteStatesItsOutcome() throws Exception {
    Thread.currentThread().interrupt();
    assertEquals(Outcome.NOT_APPLIED, fails("cancelled", () -> client.put(name, "a")).outcome());
    assertTrue(Thread.interrupted());
    assertTrue(client.get(name).isEmpty());
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      relay.treat("PUT", Integer.MAX_VALUE, Relay.Treatment.STALL_HALFWAY);
      Task writer = start(() -> relayed.put(name, "b"));
      eventually(() -> client.get(name).isPresent());
      writer.thread().interrupt();
      assertEquals(Outcome.UNKNOWN, writer.failure(CoordException.class).outcome());
    }
  }

  @Test
  void aDeadAddressIsPassedOver() throws Exception {
    var closed = new Relay();
    closed.close();
    try (var alone = new Client(closed.settings().timeout(Duration.ofMillis(300)))) {
      var error = assertThrows(CoordException.class, () -> alone.put(name, "a"));
      assertEquals(Outcome.NOT_APPLIED, error.outcome());
      assertTrue(start(() -> alone.lock(name, lock -> {})).failure(CoordException.class).isTemporary(false));
    }
    String all = (closed.address() + ",").repeat(9) + System.getenv("COORDCTL_ENDPOINTS");
    try (var several = new Client(new Settings().endpoints(all))) {
      several.put(name, "b");
    }
  }

  @Test
  void aWatchThatFailsQuicklyDoesNotFloodTheLog() throws Exception {
    Logger log = Logger.getLogger("coord");
    var warnings = new AtomicInteger();
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      log.setFilter(entry -> !entry.getMessage().contains(relay.address()) || warnings.incrementAndGet() == 1);
      Watch watch = relayed.watch(Keys.of(name), client.put(name, "a"));
      client.put(name, "b");
      watch.next();
      relay.rule = request -> relay.count("GET") <= 10 ? Relay.Treatment.NOT_HTTP : Relay.Treatment.PASS;
      client.put(name, "c");
      watch.next();
    }
    log.setFilter(null);
    assertTrue(warnings.get() == 1 || warnings.get() == 2, warnings + " warnings");
  }

  @Test
  void aWatchHasEachChangeOnceThroughLostResponses() throws Exception {
    try (var relay = new Relay(); var relayed = new Client(relay.settings())) {
      Watch watch = relayed.watch(Keys.prefix(name), client.list(Keys.of(name)).revision());
      var seen = new ArrayList<String>();
      for (String value : List.of("a", "b", "")) {
        relay.treat("GET", 1, Relay.Treatment.CUT);
        client.txn(new Txn().then(value.isEmpty() ? Op.delete(Keys.of(name)) : Op.put(name, value)));
        watch.next().forEach(event -> seen.add(event.deleted() ? "deleted" : event.item().value()));
      }
      assertEquals(List.of("a", "b", "deleted"), seen);
      Task waiting = start(watch::next);
      waiting.thread().interrupt();
      waiting.failure(InterruptedException.class);
    }
    long old = client.put(name, "c");
    client.put(name, "d");
    coordctl("compact", Long.toString(client.put(name, "e")));
    fails("compacted", client.watch(Keys.of(name), old)::next);
  }

  @Test
  void aGetEqualsAList() {
    client.put(name, "first");
    client.put(name, "{\"value\":\"inner\"}");
    client.put("after" + name, "");
    List<Object> stored = fieldsOf(client.list(Keys.prefix(name)).items().get(0));
    assertEquals(stored, fieldsOf(client.get(name).orElseThrow()));
  }

  private static List<Object> fieldsOf(KeyValue item) {
    item.bytes()[0] = 0;  // changes only a copy
    return List.of(item.toString(), item.createRevision(), item.modRevision(), item.version(), item.remaining());
  }

  private boolean expires() {
    return client.get(name).orElseThrow().remaining().isPresent();
  }
}
