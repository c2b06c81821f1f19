import coord.Client;
import coord.CoordException;
import coord.Group;
import coord.Hold;
import coord.Job;
import coord.Join;
import coord.Keys;
import coord.Lead;
import coord.LockOptions;
import coord.Put;
import coord.Settings;
import coord.Shard;
import coord.View;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;

/** The contract's driver for Java. ../clients.py describes its input and output. */
final class Driver {
  private interface Action {
    void run() throws Exception;
  }

  private final Map<String, Runnable> ends = new ConcurrentHashMap<>();
  private final Map<String, Hold> holds = new ConcurrentHashMap<>();
  private final Map<String, Group> groups = new ConcurrentHashMap<>();
  private final Client client;
  private final long ttl;

  private Driver(Client client, long ttl) {
    this.client = client;
    this.ttl = ttl;
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    String[] first = input.readLine().split(" ");
    try (var client = new Client(new Settings().ttl(millis(first[0])).timeout(millis(first[1])))) {
      var driver = new Driver(client, Long.parseLong(first[0]));
      for (String line = input.readLine(); line != null; line = input.readLine()) driver.obey(line.split(" "));
    }
  }

  private void obey(String[] words) throws InterruptedException {
    String name = words[1];
    switch (words[0]) {
      case "lock", "elect" -> hold(words[0], name, millis(words[2]), millis(words[3]));
      case "stubborn" -> holdStubbornly(name, words[2], millis(words[3]), words[4]);
      case "lead" -> lead(name, words[2], !words[4].equals("-"));
      case "join" -> join(name, words[2], Integer.parseInt(words[3]), words[4], millis(words[5]));
      case "view" -> view(name);
      case "route" -> route(name, words[2]);
      case "job" -> job(name, words[2].equals("-") ? Job.window(millis(words[3])) : Job.id(words[2]),
          words[4].equals("1"));
      case "end" -> ends.get(name).run();
      case "write" -> report(name, "wrote", () -> client.put(name, "late", Put.guard(holds.get(name))));
      case "put" -> report(name, "ended", () -> client.put(name, "value"));
      case "get" -> report(name, "ended", () -> client.get(name));
      case "watch" -> report(name, "ended", () -> {
        var watch = client.watch(Keys.of(name), Long.parseLong(words[2]));
        while (true) watch.next().forEach(event -> say(name, "served", ""));
      });
      case "reads" -> reads(name, Long.parseLong(words[2]));
      case "locks" -> keepLocks(name, Integer.parseInt(words[2]));
      default -> throw new IllegalArgumentException(words[0]);
    }
  }

  private void hold(String kind, String name, Duration delay, Duration wait) {
    var delayed = new LockOptions().delay(delay);
    LockOptions options = wait.isZero() ? delayed : delayed.maxWait(wait);
    Client.Work<Hold, RuntimeException> work = lock -> {
      holds.put(name, lock);
      var signalled = new AtomicBoolean();
      lock.onStop(() -> signalled.set(true));
      long heldAt = System.nanoTime();
      say(name, "granted", heldAt, lock.token());
      // isHeld reads the clock itself, so a holder with a delay relies on its interrupt alone, unless it was paused.
      do {
        long at = System.nanoTime();
        if (!delay.isZero() && at - heldAt < 1e9 || lock.isHeld()) heldAt = at;
      } while (nap(100));
      long at = System.nanoTime();
      if (signalled.get() || !lock.isHeld()) {
        say(name, "lost", at, lock.isHeld() ? "held" : "");
      } else {
        heldAt = at;
      }
      say(name, "stopped", heldAt, "");
    };
    Thread thread = report(name, "ended", kind.equals("lock")
        ? () -> client.lock(name, options, work) : () -> client.campaign(name, "value", options, work));
    ends.put(name, thread::interrupt);
  }

  private void holdStubbornly(String name, String kind, Duration delay, String code) {
    var over = new AtomicBoolean();
    ends.put(name, () -> over.set(true));
    Client.Work<Hold, RuntimeException> work = hold -> {
      say(name, "granted", hold.token());
      while (!over.get() && nap(20)) continue;
      if (!over.get()) say(name, "lost", "");
      while (!over.get()) nap(20);
      if (code.equals("overwrites")) put(name, "wrote", name);
      for (int number = 0; code.equals("hurries") && number < 8; number++) {
        String key = name + "/" + number;
        start(() -> put(name, "saved", key));
      }
      if (code.equals("hurries")) nap(ttl / 100);
      say(name, "stopped", "");
    };
    LockOptions options = new LockOptions().delay(delay);
    report(name, "ended", switch (kind) {
      case "job" -> () -> client.runOnce(name, Job.id("v42").delay(delay), work::run);
      case "lock" -> () -> client.lock(name, options, work);
      default -> () -> client.campaign(name, "value", options, work);
    });
  }

  private void put(String name, String event, String key) {
    try {
      client.put(key, "late");
      say(name, event, "");
    } catch (CoordException e) {
      say(name, event, describe(e));
    }
  }

  private void lead(String name, String code, boolean hasHandler) {
    var leaving = new AtomicBoolean();
    Lead plain = new Lead().until(leaving::get);
    Lead options = !hasHandler ? plain : plain.onError(error -> handle(name, code, 0, leaving));
    loop(name, code, leaving, () -> client.lead(name, "value", options, code.startsWith("nests")
        ? leadership -> nest(name, code, leadership) : leadership -> work(name, code, 0, leadership)));
  }

  private void join(String name, String code, int shards, String id, Duration returnWithin) {
    var leaving = new AtomicBoolean();
    Join options = id.equals("-") ? new Join() : new Join().id(id).returnWithin(returnWithin)
        .onError((shard, error) -> handle(name, code, shard.number(), leaving));
    Client.Work<Shard, IOException> work = shard -> work(name, code, shard.number(), shard);
    loop(name, code, leaving, () -> client.join(name, id, shards, options, work));
  }

  private void loop(String name, String code, AtomicBoolean leaving, Action call) {
    if (code.equals("sigterm")) Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    Thread thread = report(name, "ended", () -> {
      try {
        call.run();
      } finally {
        if (code.equals("uncaught")) System.exit(1);  // as the end of main would
      }
    });
    ends.put(name, () -> {
      leaving.set(true);
      thread.interrupt();
    });
  }

  private static void handle(String name, String code, int shard, AtomicBoolean leaving) {
    say(name, "reported", shard + " 0");
    while (cued(name + "." + shard, code, "blocks-on-error") && !leaving.get()) nap(100);
  }

  private void view(String name) {
    ends.put(name, report(name, "ended", () -> {
      try (View view = client.view(name + "/")) {
        while (true) {
          View.Update update = view.next();
          var detail = new StringBuilder(update.snapshot().revision() + (update.current() ? " 1" : " 0"));
          update.snapshot().items().values().forEach(item -> detail.append(" " + item.key() + "=" + item.value()));
          say(name, "saw", detail);
        }
      }
    })::interrupt);
  }

  private void route(String name, String key) throws InterruptedException {
    if (!groups.containsKey(name)) groups.put(name, client.group(name));
    say(name, "routed", groups.get(name).ownerOf(key)
        .map(owner -> owner.shard() + " " + owner.token() + " " + owner.value()).orElse("-"));
  }

  private void work(String name, String code, int shard, Hold hold) throws IOException {
    String grant = shard + " " + hold.token();
    String cue = name + "." + shard;
    say(name, "granted", grant);
    try {
      if (code.equals("threads")) {
        Thread helper = start(() -> Thread.sleep(Long.MAX_VALUE));
        hold.onStop(helper::interrupt);
        while (helper.isAlive() && nap(20)) continue;
        helper.interrupt();
      } else {
        while (nap(200)) {
          if (cued(cue, code, "exit")) System.exit(0);
          if (cued(cue, code, "throws", "uncaught", "blocks-on-error")) {
            say(name, "failed", grant);
            throw new IOException("poison");
          }
        }
      }
      say(name, "signalled", grant);
      do {
        nap(ttl / 50);
      } while (cued(cue, code, "hangs"));
    } finally {
      say(name, "stopped", grant);
    }
    try {
      if (code.equals("saves")) client.put(name + "/" + shard, Long.toString(hold.token()));
    } catch (CoordException refused) {
      // The test reads which writes have applied.
    }
  }

  /** Only an interrupt ends it. It lets every InterruptedException pass. */
  private void nest(String name, String code, Hold leadership) throws InterruptedException {
    String grant = "0 " + leadership.token();
    String inner = name + "." + leadership.token();
    Duration innerTtl = Duration.ofMillis(code.contains("long") ? 30 * ttl : ttl);
    Client.Work<Hold, RuntimeException> innerWork = hold -> {
      say(name, "entered", grant);
      while (true) {
        Thread.sleep(200);
        say(name, "worked", grant);
      }
    };
    say(name, "granted", grant);
    try {
      while (true) {
        Thread.sleep(200);
        say(name, "worked", grant);
        try {
          if (code.endsWith("job")) {
            client.runOnce(inner, Job.id("v42").ttl(innerTtl), innerWork::run);
          } else {
            client.lock(inner, new LockOptions().ttl(innerTtl), innerWork);
          }
        } catch (CoordException e) {
          continue;
        }
      }
    } finally {
      say(name, "stopped", grant);
    }
  }

  private void job(String name, Job job, boolean fails) {
    var end = new CountDownLatch(1);
    ends.put(name, end::countDown);
    report(name, "ended", () -> client.runOnce(name.split("#")[0], job, run -> {
      say(name, "granted", run.token() + " " + run.attempt() + " " + run.key());
      end.await();
      say(name, "completed", "");
      if (fails) throw new IOException("poison");
    }));
  }

  /** Blocking calls need a thread each, so a backlog waits in a server's pool too. */
  private void reads(String name, long rate) {
    var served = new AtomicLong();
    Runnable read = () -> {
      try {
        client.get(name);
        if (served.incrementAndGet() % 100 == 0) say(name, "served", "");
      } catch (CoordException e) {
        say(name, "failed", describe(e));
      }
    };
    for (int i = 0; rate == 0 && i < 64; i++) {
      start(() -> {
        while (true) read.run();
      });
    }
    var pool = Executors.newFixedThreadPool(500);
    long began = System.nanoTime();
    start(() -> {
      for (long started = 0; rate > 0; LockSupport.parkNanos(5_000_000)) {
        for (; started < (System.nanoTime() - began) * rate / 1e9; started++) pool.execute(read);
      }
    });
  }

  private void keepLocks(String name, int count) {
    for (int number = 0; number < count; number++) {
      String lock = name + "/" + number;
      start(() -> {
        try {
          client.lock(lock, held -> {
            say(name, "served", "");
            Thread.sleep(Long.MAX_VALUE);
          });
        } catch (CoordException e) {
          say(name, "failed", describe(e));
        }
      });
    }
  }

  private static Thread report(String name, String event, Action call) {
    return start(() -> {
      try {
        call.run();
        say(name, event, "");
      } catch (InterruptedException e) {
        say(name, event, "cancelled");
      } catch (CoordException e) {
        say(name, event, describe(e));
      } catch (IOException e) {
        say(name, event, e);
      }
    });
  }

  private static Thread start(Action action) {
    var thread = new Thread(() -> {
      try {
        action.run();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      } catch (Exception e) {
        e.printStackTrace();
        Runtime.getRuntime().halt(2);
      }
    });
    thread.setDaemon(true);
    thread.start();
    return thread;
  }

  private static String describe(CoordException error) {
    String outcome = List.of("notApplied", "applied", "unknown").get(error.outcome().ordinal());
    return error.code() + " " + outcome + " " + error.getMessage();
  }

  private static boolean cued(String cue, String code, String... codes) {
    return List.of(codes).contains(code) && Files.exists(Path.of("/run/cues/" + cue));
  }

  /** Returns false after an interrupt. */
  private static boolean nap(long millis) {
    try {
      Thread.sleep(millis);
      return true;
    } catch (InterruptedException e) {
      return false;
    }
  }

  private static Duration millis(String text) {
    return Duration.ofMillis(Long.parseLong(text));
  }

  private static void say(String name, String event, Object detail) {
    say(name, event, System.nanoTime(), detail);
  }

  /** On Linux, nanoTime is CLOCK_MONOTONIC. */
  private static void say(String name, String event, long at, Object detail) {
    System.out.println(name + " " + event + " " + at + " " + detail);
  }
}
