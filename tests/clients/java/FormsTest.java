package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.reflect.Method;
import java.lang.reflect.UndeclaredThrowableException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** The forms of a lock, the options of a read, and the program's name. */
final class FormsTest extends Support {
  @Test
  void withLockReturnsTheValueUnlessTheLockIsLost() throws InterruptedException {
    long revision = client.withLock(name, lock -> client.put(name, "v"));
    assertEquals(revision, client.get(name).orElseThrow().modRevision());
    assertNull(client.withLock(name, TRY, lock -> null));
    assertThrows(IOException.class, () -> client.withLock(name, lock -> {
      throw new IOException();
    }));
    losing(() -> client.withLock(name, lock -> {
      breakLock(lock);
      return "too late";
    }));
  }

  @Test
  void tryLockIsFalseOnlyIfItsOwnLockIsTaken() throws Exception {
    var release = new CompletableFuture<Void>();
    Task holder = holdUntil(release, name);
    assertFalse(client.tryLock(name, lock -> client.put(name, "")));
    assertFalse(client.tryLock(name, new LockOptions().maxWait(Duration.ofMillis(50)), lock -> client.put(name, "")));
    assertTrue(client.get(name).isEmpty());
    fails("lockBusy", () -> client.tryLock(name + "/free", free -> client.lock(name, TRY, lock -> {})));
    Task patient = start(() -> assertTrue(
        client.tryLock(name, new LockOptions().maxWait(Duration.ofMinutes(1)), lock -> client.put(name, ""))));
    eventually(() -> waiters().size() == 1);
    release.complete(null);
    holder.join();
    patient.join();
    assertTrue(client.get(name).isPresent());
  }

  @Test
  void severalNamesAreTakenReleasedAndLostTogether() throws Exception {
    List<String> both = List.of(name + "/a", name, name + "/a");
    var release = new CompletableFuture<Void>();
    Task holder = holdUntil(release, name);
    assertFalse(client.tryLock(both, TRY, lock -> {}));
    assertTrue(client.tryLock(name + "/a", lock -> {}));
    Task waiter = start(() -> client.lock(both, lock -> {
      for (String each : both) start(() -> assertFalse(client.tryLock(each, other -> {}))).join();
      client.put(name, "");
    }));
    eventually(() -> waiters().size() == 1);
    release.complete(null);
    holder.join();
    waiter.join();
    assertTrue(client.tryLock(name, lock -> {}));
    losing(() -> client.lock(both, new LockOptions().ttl(Duration.ofSeconds(6)), lock -> {
      call(Claim.Kind.LOCK.lock("DELETE", name).with("break", true).with("token", lock.token()));
      untilInterrupted();
    }));
    assertThrows(IllegalArgumentException.class, () -> client.lock(List.of(), lock -> {}));
  }

  @Test
  void aNestedCallThatWouldWaitForItselfFails() throws InterruptedException {
    client.lock(List.of(name + "/first", name), outer -> {
      assertTrue(fails("lockBusy", () -> client.lock(name, inner -> {})).getMessage().contains("not reentrant"));
      fails("lockBusy", () -> client.tryLock(name, inner -> {}));
      fails("lockBusy", () -> client.lock(List.of(name + "/other", name), inner -> {}));
      fails("lockBusy", () -> client.lock(name, new LockOptions().shared(), inner -> {}));
      fails("lockBusy", () -> client.runOnce(name, Job.id("1"), run -> {}));
      client.lead(name, "", leader -> fails("lockBusy", () -> client.lead(name, "", inner -> {})));
      client.put(name, "still held");
    });
    LockOptions two = new LockOptions().permits(2);
    client.lock(name, two, first -> client.lock(name, two, second ->
        fails("lockBusy", () -> client.lock(name, two, third -> {}))));
  }

  @Test
  void aNestedSharedLockWorksUnlessAWriterWaitsBetween() throws Exception {
    LockOptions shared = new LockOptions().shared();
    client.withLock(name, shared, outer -> {
      client.lock(name, shared, inner -> {});
      Task writer = start(() -> client.lock(name, lock -> {}));
      eventually(() -> waiters().size() == 1);
      fails("lockBusy", () -> client.lock(name, shared, inner -> {}));
      return writer;
    }).join();
  }

  @Test
  void aNestedCallWaitsForAnotherThreadsPermit() throws Exception {
    LockOptions two = new LockOptions().permits(2);
    var held = new CompletableFuture<Void>();
    start(() -> client.lock(name, two, other -> {
      held.complete(null);
      eventually(() -> waiters().size() == 1);
    }));
    held.get();
    client.lock(name, two, outer -> client.lock(name, two, inner -> {}));
  }

  @Test
  void aListEndsAtItsLimitOnAnyPage() {
    for (int i = 0; i < 6; i++) client.put(name + "/" + i, new byte[700_000]);
    for (int limit : List.of(1, 2, 5, 6, 100_000)) {
      assertEquals(Stream.of(0, 1, 2, 3, 4, 5).limit(limit).map(i -> name + "/" + i).toList(),
          client.list(Keys.prefix(name), new Read().limit(limit)).items().stream().map(KeyValue::key).toList());
    }
    assertEquals(1, client.list(Keys.of(name + "/0"), new Read().limit(3)).items().size());
    assertThrows(IllegalArgumentException.class, () -> new Read().limit(0));
  }

  @Test
  void aReadSendsItsConsistency() throws IOException {
    long revision = client.put(name, "v");
    try (var relay = new Relay(); var reader = new Client(relay.settings())) {
      Map.of("local", new Read().local(), "at-least%3A" + revision, new Read().atLeast(revision),
          "max-staleness%3A2000ms", new Read().maxStaleness(Duration.ofSeconds(2))).forEach((sent, options) -> {
            relay.requests.clear();
            assertEquals("v", reader.get(name, options).orElseThrow().value());
            assertEquals(1, reader.list(Keys.prefix(name), options.limit(1)).items().size());
            relay.requests.forEach(each -> assertTrue(each.contains("consistency=" + sent), each));
          });
    }
  }

  @Test
  void aHolderHasTheProgramsName() throws Exception {
    client.lock(name, lock -> assertTrue(coordctl("lock", "--show", name).contains("console.ConsoleLauncher")));
    try (var named = new Client(new Settings().name("billing ä"))) {
      named.lock(name, lock -> assertTrue(coordctl("lock", "--show", name).contains("billing ")));
    }
  }

  @Test
  void halfACharacterIsRefusedButDoesNotSpoilAJobsReason() throws Exception {
    client.put(name + "?", "another key");
    fails("invalidArgument", () -> client.get(name + "\uD800"));
    fails("invalidArgument", () -> client.put(name, "\uDC00"));
    fails("invalidArgument", () -> client.cas(name, null, "\uD800x"));
    for (String start : List.of("", "x")) {
      assertThrows(UndeclaredThrowableException.class, () -> client.runOnce(name, Job.id("1"), run -> {
        throw new UndeclaredThrowableException(new IOException("disk full" + start + "\uD83D\uDE00".repeat(200)));
      }));
      assertTrue(coordctl("job", "show", name).contains("disk full" + start));
    }
  }

  /** Without a twin, Kotlin demands a type argument. */
  @Test
  void eachCallWithAnExceptionsTypeHasATwinForKotlin() throws Exception {
    for (Method each : Client.class.getMethods()) {
      if (Stream.of(each.getTypeParameters()).noneMatch(type -> type.getName().equals("E"))) continue;
      Class<?>[] types = each.getParameterTypes();
      types[types.length - 1] = types[types.length - 1].getInterfaces()[0];
      assertEquals(each.getReturnType(), KotlinCalls.class.getMethod(each.getName(), types).getReturnType());
    }
    KotlinCalls twins = client;
    assertEquals(name, twins.withLock(name, Hold::name));
    assertTrue(twins.runOnce(name, Job.id("1"), run -> {}));
  }

  private Task holdUntil(CompletableFuture<Void> release, String lockName) throws Exception {
    var held = new CompletableFuture<Void>();
    Task holder = start(() -> client.lock(lockName, lock -> {
      held.complete(null);
      release.get();
    }));
    held.get();
    return holder;
  }
}
