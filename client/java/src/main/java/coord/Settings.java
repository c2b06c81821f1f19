package coord;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.FileInputStream;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;

/** A builder of a client's settings. What it leaves unset comes from coordctl's variables. */
public final class Settings {
  private static final Pattern DURATION_PART = Pattern.compile("([0-9]+\\.?[0-9]*|\\.[0-9]+)(ms|[smhd])");
  private static final Map<String, Integer> UNITS =
      Map.of("ms", 1, "s", 1000, "m", 60_000, "h", 3_600_000, "d", 86_400_000);
  private static final Pattern NO_USER = Pattern.compile("^coord_.{64}|-----|.{129}", Pattern.DOTALL);

  /** Both are by the variables' names, without COORDCTL_. The values were set in code, and come first. */
  private final Map<String, String> values = new HashMap<>();
  private final Map<String, String> variables = new HashMap<>();
  private SSLContext sslContext;
  Path tokenFile;
  long ttl = 10_000;
  String name = programName();

  /** Starts from the process's environment. */
  public Settings() {
    this(environment());
  }

  /** Starts from these variables, such as {@code COORDCTL_LOGIN}. */
  public Settings(Map<String, String> environment) {
    environment.forEach((name, value) -> {
      if (name.startsWith("COORDCTL_")) variables.put(name.substring("COORDCTL_".length()), trimLine(value));
    });
  }

  /**
   * Takes the endpoints, the CA and the user's certificate from a login file, and ignores all variables
   * but {@code COORDCTL_TIMEOUT}. Each new connection reads the file's key and certificates, and its endpoints are
   * read again after a failure.
   */
  public Settings login(Path file) {
    if (file.toString().isEmpty()) throw new CoordException("invalidArgument", "the path of the login file is empty");
    variables.keySet().removeIf(name -> !name.equals("TIMEOUT"));
    return set("LOGIN", file.toString());
  }

  /** Sets the addresses, as {@code HOST:PORT,HOST:PORT}. The default is the login file's, or else 127.0.0.1:4701. */
  public Settings endpoints(String addresses) {
    return set("ENDPOINTS", addresses);
  }

  /** Uses only the given addresses, also when all of them fail. */
  public Settings stay() {
    return set("STAY", "true");
  }

  /** Limits one call, including its retries. The default is 5 s. */
  public Settings timeout(Duration timeout) {
    return set("TIMEOUT", Clock.millis(timeout) + "ms");
  }

  /** Sets the default TTL of sessions. It is at least 1 s, and by default 10 s. */
  public Settings ttl(Duration duration) {
    ttl = Terms.ttlMillis(duration);
    return this;
  }

  /** Names this program in lists of holders and sessions. The default is its jar, or else its main class. */
  public Settings name(String program) {
    name = Objects.requireNonNull(program);
    return this;
  }

  /** Uses TLS, with the JVM's trusted CAs unless another setting names some. */
  public Settings tls() {
    return set("TLS", "true");
  }

  /** Uses TLS, and trusts the CAs in this PEM file. Each new connection reads it. */
  public Settings tlsCa(Path file) {
    return set("TLS_CA", file.toString());
  }

  /** Uses TLS with a client certificate. Each new connection reads both PEM files. */
  public Settings tlsCertificate(Path certificate, Path key) {
    return set("TLS_CERT", certificate.toString()).set("TLS_KEY", key.toString());
  }

  /** Uses TLS with this context, in place of the other settings for TLS. */
  public Settings sslContext(SSLContext context) {
    sslContext = Objects.requireNonNull(context);
    return this;
  }

  /** Logs in with a password. */
  public Settings password(String user, String password) {
    return withoutCredentials().set("USER", user).set("PASSWORD", password);
  }

  /** Logs in with the password, or the issuer's token, in a file. Each login reads it. */
  public Settings passwordFile(String user, Path file) {
    return withoutCredentials().set("USER", user).set("PASSWORD_FILE", file.toString());
  }

  /** Uses a token of {@code coordctl login}, which the client keeps from expiring. */
  public Settings token(String token) {
    return withoutCredentials().set("TOKEN", trimLine(token));
  }

  /** Uses such a token from a file, which is read again after a refusal. */
  public Settings tokenFile(Path file) {
    withoutCredentials().tokenFile = Objects.requireNonNull(file);
    return this;
  }

  /** Returns "" if the setting is absent. */
  String get(String name) {
    return values.getOrDefault(name, variables.getOrDefault(name, ""));
  }

  /** A key or a token may have been put into any setting. The files for TLS are checked only if they are used. */
  void refuseMisplacedSecrets() {
    path("PASSWORD_FILE");
    if (tokenFile != null) requirePath("tokenFile", tokenFile.toString());
    if (NO_USER.matcher(get("USER")).find()) {
      throw new CoordException("invalidArgument", "the user's name looks like a key or a token");
    }
  }

  /** Returns the login file if the addresses are from its line, or else "". */
  String endpointsFile() {
    return get("ENDPOINTS").isEmpty() ? path("LOGIN") : "";
  }

  List<Endpoint> parseEndpoints() {
    if (!endpointsFile().isEmpty()) return LoginFile.endpointsOf(endpointsFile());
    String text = get("ENDPOINTS");
    if (text.isEmpty() && !get("ENDPOINT").isEmpty()) {
      throw new CoordException("invalidArgument",
          "COORDCTL_ENDPOINT has no effect: set COORDCTL_ENDPOINTS instead, or unset it");
    }
    return Endpoint.parseAll(text.isEmpty() ? "127.0.0.1" : text,
        values.containsKey("ENDPOINTS") ? "the setting endpoints" : "COORDCTL_ENDPOINTS");
  }

  long parseTimeout() {
    String text = get("TIMEOUT").isEmpty() ? "5s" : get("TIMEOUT").strip();
    Matcher parts = DURATION_PART.matcher(text);
    double millis = parts.results()
        .mapToDouble(part -> Double.parseDouble(part.group(1)) * UNITS.get(part.group(2))).sum();
    if (millis < 1 || !parts.replaceAll("").isEmpty()) {
      throw new CoordException("invalidArgument", "the timeout or COORDCTL_TIMEOUT must be at least 1 ms, and like 5s");
    }
    return Math.min((long) millis, Clock.NEVER);
  }

  boolean parseSwitch(String setting) {
    return switch (get(setting).strip().toLowerCase(Locale.ROOT)) {
      case "true", "yes", "on", "1" -> true;
      case "false", "no", "off", "0", "" -> false;
      default -> throw new CoordException("invalidArgument", "COORDCTL_" + setting + " must be true or false");
    };
  }

  /** Returns null without TLS. */
  Supplier<SSLContext> parseTls(Threads threads) {
    boolean wanted = parseSwitch("TLS");
    SSLContext given = sslContext;
    boolean hasCertificate = given != null || !(get("TLS_CERT") + get("TLS_KEY")).isEmpty();
    boolean replacesVariable = !values.containsKey("LOGIN") && (given != null || values.containsKey("TLS_CERT"));
    if (!get("LOGIN").isEmpty() && hasCertificate && !replacesVariable) {
      throw new CoordException("invalidArgument",
          "both the login file " + path("LOGIN") + " and a client certificate or SSLContext are given: remove one");
    }
    if (given != null) return () -> given;
    if (!wanted && !hasCertificate && tlsFile("TLS_CA").isEmpty()) return null;
    return new Tls(tlsFile("TLS_CA"), tlsFile("TLS_CERT"), tlsFile("TLS_KEY"), threads);
  }

  /** Returns the setting, which errors may then show. */
  private String path(String name) {
    requirePath((values.containsKey(name) ? "the setting for " : "") + "COORDCTL_" + name, get(name));
    return get(name);
  }

  private static void requirePath(String setting, String value) {
    var file = new File(value);
    File folder = file.getParentFile();
    if (value.isEmpty() || file.exists() || value.matches(".*\\.(pem|crt|key)")
        || folder != null && !folder.getPath().matches("[./]") && folder.exists()) {
      return;
    }
    throw new CoordException(setting.contains("TLS_") ? "tls" : "invalidArgument",
        setting + " must be the path of a file that exists, and not its content");
  }

  /** Under the locale C, which containers often have, the JVM garbles all but ASCII. Linux has the bytes. */
  private static Map<String, String> environment() {
    var all = new HashMap<>(System.getenv());
    try (var file = new FileInputStream("/proc/self/environ")) {
      for (String each : new String(file.readAllBytes(), UTF_8).split("\0")) {
        String[] parts = each.split("=", 2);
        if (all.getOrDefault(parts[0], "").contains("\uFFFD")) all.put(parts[0], parts[1]);
      }
    } catch (IOException ignored) {
      // The JVM's text is all that there is.
    }
    return all;
  }

  /** The rest of the command has the program's arguments, which may be secret. */
  private static String programName() {
    String command = System.getProperty("sun.java.command", "java");
    String jar = System.getProperty("java.class.path", "");
    if (jar.matches(".*\\.[jw]ar") && command.startsWith(jar)) return new File(jar).getName();
    return new File(command.replaceFirst("^jdk\\.compiler/\\S+ ", "").split(" ", 2)[0]).getName();
  }

  /** A variable that was filled from a file keeps that file's byte order mark and line end. */
  private static String trimLine(String text) {
    return text.replaceAll("^\\uFEFF|[\\r\\n]+\\z", "");
  }

  private String tlsFile(String name) {
    return path(get(name).isEmpty() ? "LOGIN" : name);
  }

  private Settings set(String name, String value) {
    values.put(name, Objects.requireNonNull(value));
    return this;
  }

  private Settings withoutCredentials() {
    List.of("USER", "PASSWORD", "PASSWORD_FILE", "TOKEN", "TOKEN_UPDATES").forEach(name -> set(name, ""));
    tokenFile = null;
    return this;
  }
}
