package coord;

import coord.CoordException.Outcome;
import java.io.IOException;
import java.nio.charset.CharacterCodingException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;

/** The credentials, and the token that requests carry. Only workers call it, and may block. */
final class Login {
  /** A login that is silent for so long gets a rival, because a balancer may hide a hung member. */
  private static final long RIVAL_AFTER = 1000;
  private static final long REFUSAL_PAUSE = 250;

  private final String user;
  private final String password;
  private final Path passwordFile;
  private final Path tokenFile;
  private final Path tokenUpdates;
  private final String givenToken;
  /** Null if a login is due, and empty if requests need no token. */
  private volatile String token;
  private volatile boolean proven;
  /** For each address, because a login at a hung member must not hold up one at another. */
  private final Map<Endpoint, Long> nextLoginAt = new HashMap<>();
  private CoordException refusal;

  Login(Settings settings) {
    password = settings.get("PASSWORD");
    passwordFile = path(settings.get("PASSWORD_FILE"));
    tokenFile = settings.tokenFile;
    tokenUpdates = path(settings.get("TOKEN_UPDATES"));
    givenToken = checked(tokenFile == null ? settings.get("TOKEN") : read(tokenFile));
    boolean hasPassword = passwordFile != null || !password.isEmpty();
    user = hasPassword ? settings.get("USER") : "";
    if (!settings.get("USER").isEmpty() && !hasPassword && givenToken.isEmpty()) {
      throw new CoordException("invalidArgument",
          "COORDCTL_USER needs COORDCTL_PASSWORD_FILE or COORDCTL_PASSWORD");
    }
    if (hasPassword && user.isEmpty() && givenToken.isEmpty()) {
      throw new CoordException("invalidArgument", "a password needs a user: set COORDCTL_USER");
    }
    token = user.isEmpty() ? givenToken : null;
  }

  /** Whether the client cannot get another token by itself, and so must extend this one. */
  boolean hasGivenToken() {
    return user.isEmpty() && !givenToken.isEmpty();
  }

  /** Returns the token, if necessary after a login through the given function. */
  String token(Cluster.Route route, Function<Request, Response> send) {
    String known = token;
    if (known == null) known = awaitTurn(route);
    if (known != null) return known;
    try {
      Object secret = passwordFile == null ? password : read(passwordFile);
      var request = new Request("POST", "/v1/login").json(Map.of("user", user, "password", secret));
      Json reply = send.apply(request).json();
      String fresh = reply.has("token") ? checked(reply.text("token")) : "";
      proven = true;
      finish(route, fresh, null);
      return fresh;
    } catch (CoordException e) {
      boolean refused = e.is("unauthenticated");
      if (refused && passwordFile != null && proven) e.retry(CoordException.Retry.LATER);
      finish(route, null, refused ? e : null);
      throw e.with(Outcome.NOT_APPLIED);
    }
  }

  void accepted() {
    if (!proven) proven = true;
  }

  /** Notes that a member has refused the token. Returns whether another attempt may succeed. */
  synchronized boolean refused(String used) {
    if (!user.isEmpty()) {
      if (used.equals(token)) token = null;
      return true;
    }
    try {
      if (tokenFile != null) token = checked(read(tokenFile));
      if (tokenUpdates != null) {
        List<String> words = List.of(read(tokenUpdates).split(" "));
        if (words.contains(givenToken)) token = checked(words.get(0));
      }
    } catch (CoordException ignored) {
      // The file is being replaced. The next refusal reads it again.
    }
    return !used.equals(token) || proven && (tokenFile != null || tokenUpdates != null);
  }

  /** Returns null if the caller must log in. A password's hash is costly, so the others wait. */
  private synchronized String awaitTurn(Cluster.Route route) {
    Endpoint endpoint = route.flight().endpoint();
    while (token == null) {
      long now = Clock.now();
      if (now >= route.expiry()) throw new CoordException("deadlineExceeded", "no login succeeded");
      long left = nextLoginAt.getOrDefault(endpoint, 0L) - now;
      if (left <= 0) {
        refusal = null;
        nextLoginAt.put(endpoint, now + RIVAL_AFTER);
        return null;
      }
      if (refusal != null) throw refusal.with(Outcome.NOT_APPLIED);
      try {
        wait(left);
      } catch (InterruptedException e) {
        throw CoordException.closed();
      }
    }
    return token;
  }

  private synchronized void finish(Cluster.Route route, String fresh, CoordException refused) {
    if (fresh != null) token = fresh;
    refusal = refused;
    nextLoginAt.put(route.flight().endpoint(), refused == null ? 0 : Clock.now() + REFUSAL_PAUSE);
    notifyAll();
  }

  private static Path path(String text) {
    return text.isEmpty() ? null : Path.of(text);
  }

  /** Returns the file's only line. A file in mid-rotation fails like a wrong password, and is read again. */
  private static String read(Path file) {
    String problem = "it must be text in UTF-8, not UTF-16";
    try {
      String text = Files.readString(file).replaceFirst("^\\uFEFF", "");
      if (!text.contains("\0")) {
        List<String> lines = text.lines().filter(line -> !line.matches("[ \t]*")).toList();
        if (lines.size() == 1) return lines.get(0);
        problem = "it must have one line, the password or token, but has " + lines.size();
      }
    } catch (IOException e) {
      if (!(e instanceof CharacterCodingException)) problem = e.toString();
    }
    throw new CoordException("unauthenticated", "cannot read " + file + ": " + problem);
  }

  private static String checked(String text) {
    if (text.matches("[!-~]*")) return text;
    throw new CoordException("invalidArgument", "a token must be one word in ASCII");
  }
}
