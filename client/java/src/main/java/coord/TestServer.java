package coord;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BiConsumer;

/**
 * A real member for an application's own tests, on a free loopback port and in a temporary directory.
 *
 * <p>It runs the {@code coordd} that the variable {@code COORDD} names, or else the one on the
 * {@code PATH}. It needs Linux, and no test framework. Any thread may use it.
 */
public final class TestServer implements AutoCloseable {
  /** A time without the member. Closing it starts the member again. */
  public interface Outage extends AutoCloseable {
    @Override
    void close();
  }

  private static final long START_TIMEOUT = 30_000;
  /** Reads the member's process id at each start and stop, and cleans up when the JVM is gone. */
  private static final String WATCHDOG = "trap '' INT TERM HUP; while read line; do member=$line; done;"
      + " [ -z \"$member\" ] || kill -KILL \"$member\"; rm -rf \"$0\"";

  /** The member can listen beside a socket that is only bound, and the kernel gives the port to nothing else. */
  private final Socket reservation = new Socket();
  private final List<Client> clients = new CopyOnWriteArrayList<>();
  private final ProcessBuilder command;
  private final Process watchdog;
  private final Path log;
  private final String endpoint;
  private Process member;

  /** Starts the member with these further flags, and waits until it serves. It gets no {@code COORD_} variable. */
  public TestServer(String... flags) {
    Path directory;
    try {
      reservation.setReuseAddress(true);
      reservation.bind(new InetSocketAddress("127.0.0.1", 0));
      directory = Files.createTempDirectory("coord-");
      watchdog = new ProcessBuilder("/bin/sh", "-c", WATCHDOG, directory.toString()).start();
    } catch (IOException e) {
      throw new UncheckedIOException("cannot prepare coordd, which runs only on Linux", e);
    }
    endpoint = "127.0.0.1:" + reservation.getLocalPort();
    log = directory.resolve("log");
    String program = System.getenv().getOrDefault("COORDD", "");
    // On a given peer port, a new member first listens for a second for a cluster that knows the address.
    var words = new ArrayList<>(List.of(program.isEmpty() ? "coordd" : program,
        "--data-dir=" + directory.resolve("data"), "--listen-client=" + endpoint, "--listen-peer=127.0.0.1:0"));
    words.addAll(List.of(flags));
    command = new ProcessBuilder(words).redirectErrorStream(true)
        .redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile()));
    command.environment().keySet().removeIf(name -> name.startsWith("COORD_") || name.startsWith("COORDD_"));
    command.environment().putAll(Map.of("COORD_BUSY_POLL_US", "0", "COORD_STORAGE_RESERVE", "0"));  // flags win
    try {
      start();
    } catch (RuntimeException e) {
      close();
      throw e;
    }
  }

  /** {@return the member's address, which stays the same through outages} */
  public String endpoint() {
    return endpoint;
  }

  /** {@return settings for this member, which ignore the {@code COORDCTL_} variables} */
  public Settings settings() {
    return new Settings(Map.of()).endpoints(endpoint);
  }

  /** {@return a new client with those settings, which is closed with the server} */
  public Client client() {
    var client = new Client(settings());
    clients.add(client);
    return client;
  }

  /**
   * Takes a lock or a job's attempt from its holders. They notice within a quarter of their TTL.
   * The next holder starts at once, unless the hold has a delay.
   */
  public void breakLock(String name) {
    breakHolders(Claim.Kind.LOCK, name);
  }

  /** Takes the leadership from the election's leader. */
  public void breakElection(String name) {
    breakHolders(Claim.Kind.ELECTION, name);
  }

  /** Takes a shard from its owner, which may get it again with a new token. */
  public void breakShard(String group, int number) {
    operate((keeper, store) -> {
      KeyValue grant = store.list(Keys.of(Group.prefixOf(group) + "owner/" + number)).items().stream().findFirst()
          .orElseThrow(() -> new CoordException("lockNotFound", "nobody holds shard " + number + " of " + group));
      boolean skip = store.read(new Request("GET", "/v1/groups/").with("name", group)).json().objects("workers")
          .stream().anyMatch(each -> each.text("session").equals(grant.value()) && each.number("delay_ms") == 0);
      store.write(new Request("DELETE", "/v1/groups/").with("name", group).with("break", true).with("skip_delay", skip)
          .with("shard", number).with("token", grant.createRevision()), Nesting.UNGUARDED);
    });
  }

  /** Kills the member until the result is closed. */
  public Outage outage() {
    stop();
    return this::start;
  }

  /** Kills the member. Its data and its endpoint stay. */
  public synchronized void stop() {
    if (member == null) return;
    member.destroyForcibly().onExit().join();
    member = null;
    tellWatchdog("");
  }

  /** Starts the member after {@link #stop}, and waits until it serves. */
  public synchronized void start() {
    if (member != null) return;
    if (reservation.isClosed()) throw new IllegalStateException("the server is closed");
    try {
      member = command.start();
    } catch (IOException e) {
      throw new UncheckedIOException("cannot run coordd: put it on the PATH, or set COORDD to its path", e);
    }
    tellWatchdog(Long.toString(member.pid()));
    try {
      operate((keeper, store) -> {
        member.onExit().thenRun(keeper::close);
        store.read(new Request("GET", "/readyz"));
      });
    } catch (CoordException e) {
      stop();
      throw new IllegalStateException("coordd did not start:\n" + log(), e);
    }
  }

  /** {@return what the member has logged} */
  public String log() {
    try {
      return new String(Files.readAllBytes(log), UTF_8);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  /** Closes its clients, ends the member, and deletes its data. The last two also happen if the JVM is killed. */
  @Override
  public void close() {
    clients.forEach(Client::close);
    stop();
    try (reservation) {
      watchdog.getOutputStream().close();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    watchdog.onExit().join();
  }

  private void breakHolders(Claim.Kind kind, String name) {
    operate((keeper, store) -> {
      List<Json> holders = store.read(kind.lock("GET", name)).json().objects("holders");
      if (holders.isEmpty()) throw new CoordException("lockNotFound", "nobody holds " + name);
      var delays = new TreeMap<Long, Long>();
      holders.forEach(each -> delays.put(each.number("token"), each.number("delay_ms")));
      delays.forEach((token, delay) -> store.write(kind.lock("DELETE", name).with("break", true).with("token", token)
          .with("skip_delay", delay == 0), Nesting.UNGUARDED));
    });
  }

  /** The caller may be the work that a break or an outage stops, so its interrupt must not fail the calls. */
  private void operate(BiConsumer<Keeper, Store> calls) {
    var keeper = new Keeper(settings().timeout(Duration.ofMillis(START_TIMEOUT)));
    try {
      CompletableFuture.runAsync(() -> calls.accept(keeper, new Store(keeper)), keeper.cluster.threads::run).join();
    } catch (CompletionException e) {
      Holder.<RuntimeException>rethrow(e.getCause());
    } finally {
      keeper.close();
    }
  }

  private void tellWatchdog(String line) {
    try {
      watchdog.getOutputStream().write((line + "\n").getBytes(UTF_8));
      watchdog.getOutputStream().flush();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
