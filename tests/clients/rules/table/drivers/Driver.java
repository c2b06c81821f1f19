import static java.nio.charset.StandardCharsets.UTF_8;

import coord.Client;
import coord.CoordException;
import coord.Hold;
import coord.Job;
import coord.KeyValue;
import coord.Keys;
import coord.LeaderWatch;
import coord.LockOptions;
import coord.Settings;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;

/** The driver for Java, and one of its calls. ../../README.md has its protocol. */
record Driver(String number, CountDownLatch finish) {
  private static final Map<String, Client> CLIENTS = new ConcurrentHashMap<>();

  public static void main(String[] arguments) {
    var calls = new HashMap<String, Driver>();
    for (var lines = new Scanner(System.in, UTF_8); lines.hasNextLine();) {
      String[] words = lines.nextLine().split(" ", -1);
      var texts = Stream.of(words).skip(2).map(word -> new String(HexFormat.of().parseHex(word), UTF_8)).toList();
      Driver call = calls.computeIfAbsent(words[0], number -> new Driver(number, new CountDownLatch(1)));
      if (words[1].equals("finish")) call.finish.countDown();
      else new Thread(() -> call.run(words[1], texts.get(0), texts.subList(1, texts.size()))).start();
    }
  }

  private static Client create(List<String> assignments) {
    Map<String, String> variables = new HashMap<>(), code = new LinkedHashMap<>();
    for (String each : assignments) {
      String[] parts = each.split("=", 2);
      if (each.charAt(0) < 'a') variables.put("COORDCTL_" + parts[0], parts[1]);
      else code.put(parts[0], parts[1]);
    }
    var settings = variables.isEmpty() ? new Settings() : new Settings(variables);
    code.forEach((key, value) -> {
      switch (key) {
        case "ttl" -> settings.ttl(Duration.ofSeconds(Long.parseLong(value)));
        case "login" -> settings.login(Path.of(value));
        case "endpoints" -> settings.endpoints(value);
        case "tls_ca" -> settings.tlsCa(Path.of(value));
        case "tls_cert" -> settings.tlsCertificate(Path.of(value), Path.of(code.get("tls_key")));
        case "password" -> settings.password(code.get("user"), value);
        case "password_file" -> settings.passwordFile(code.get("user"), Path.of(value));
        case "stay" -> settings.stay();
        case "token" -> settings.token(value);
        case "token_file" -> settings.tokenFile(Path.of(value));
        default -> {}
      }
    });
    return new Client(settings);
  }

  private void run(String verb, String client, List<String> arguments) {
    try {
      if (verb.equals("new")) CLIENTS.put(client, create(arguments));
      if (verb.equals("close")) CLIENTS.get(client).close();
      report("ended", "ok " + (verb.matches("new|close") ? "" : perform(verb, CLIENTS.get(client), arguments)));
    } catch (Exception e) {
      var trace = new StringWriter();
      e.printStackTrace(new PrintWriter(trace));
      report("trace", trace);
      report("ended", e instanceof CoordException failure ? failure.code() + " "
          + List.of("notApplied", "applied", "unknown").get(failure.outcome().ordinal()) + " " + e.getMessage() : e);
    }
  }

  private Object perform(String verb, Client client, List<String> arguments) throws Exception {
    String name = arguments.get(0);
    switch (verb) {
      case "lock" -> client.lock(name, this::work);
      case "campaign" -> client.campaign(name, "v", new LockOptions(), this::work);
      case "lead" -> client.lead(name, "v", this::work);
      case "job" -> client.runOnce(name, Job.id("1"), this::work);
      case "join" -> client.join(name, "v", 1, this::work);
      case "observe" -> follow(client.observe(name)::next);
      case "view" -> follow(client.view(name)::next);
      case "watch" -> {
        var watch = client.watch(Keys.of(name), Long.parseLong(arguments.get(1)));
        for (report("started", "");;) watch.next().forEach(event -> report("saw", event.item().value()));
      }
      default -> {}
    }
    return switch (verb) {
      case "get" -> client.get(name).map(KeyValue::value).orElse("");
      case "describe" -> client.get(name)
          .map(it -> it.createRevision() + " " + it.modRevision() + " " + it.version() + " " + it.value()).get();
      case "put" -> client.put(name, arguments.get(1));
      case "cas" -> client.cas(name, arguments.get(1), arguments.get(2)) ? 1 : 0;
      case "increment" -> client.increment(name, 1);
      case "count" -> client.list(Keys.prefix(name)).items().size();
      case "delete" -> client.delete(Keys.of(name));
      case "leader" -> client.leader(name).map(LeaderWatch.Leader::value).orElse("");
      default -> "";
    };
  }

  private void work(Hold hold) {
    report("granted", hold.token());
    try {
      finish.await();
    } catch (InterruptedException e) {
      report("lost", "");
    }
  }

  private void follow(Callable<?> next) throws Exception {
    for (report("started", "");; report("saw", "")) next.call();
  }

  private void report(String event, Object text) {
    System.out.writeBytes(((number + " " + event + " " + text).replaceAll("\\s+", " ") + "\n").getBytes(UTF_8));
  }
}
