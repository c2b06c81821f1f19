package coord;

import coord.CoordException.Outcome;
import coord.Endpoint.Connection;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.SocketException;
import java.security.Security;
import java.util.Deque;
import java.util.Iterator;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;

/** The connections. It makes single attempts, which block a worker. */
final class Cluster {
  /** A member closes a connection after 5 s without a first request, and later after 120 s. */
  private static final long UNUSED_FOR = 4000;
  private static final long IDLE_FOR = 30_000;
  private static final long HINT_INTERVAL = 60_000;

  /**
   * One attempt's way. It is given up at its expiry, and sent only if the gate agrees. Each arriving
   * part of the response postpones the expiry if onArrival agrees.
   */
  record Route(Race.Flight flight, boolean forRenewals, long expiry, BooleanSupplier gate, BooleanSupplier onArrival) {
    Route(Race.Flight flight, boolean forRenewals, long expiry, BooleanSupplier gate) {
      this(flight, forRenewals, expiry, gate, () -> false);
    }
  }

  final Threads threads = new Threads();
  /** Has the keeper tick soon. */
  final Runnable wakeKeeper;
  final Directory directory;
  final Roster roster;
  final long timeout;
  /** The program's, for its sessions. */
  final String name;
  final Login login;
  final Identity identity = new Identity(this);
  /** Null without TLS. */
  private final Supplier<SSLContext> tls;
  private final Set<Connection> open = ConcurrentHashMap.newKeySet();
  /** Null without a certificate from a file. */
  private final Refusals refusals;
  private volatile boolean closed;
  /** A proxy has changed a bare value's response, so gets ask for none again. */
  private volatile boolean needsJson;
  private volatile long hintDueAt;

  Cluster(Settings settings, Runnable wakeKeeper) {
    settings.refuseMisplacedSecrets();
    this.wakeKeeper = wakeKeeper;
    directory = new Directory(this, settings);
    roster = new Roster(this, settings.parseSwitch("STAY"));
    timeout = settings.parseTimeout();
    name = settings.name;
    login = new Login(settings);
    tls = settings.parseTls(threads);
    refusals = tls instanceof Tls files && files.hasCertificate() ? new Refusals(files) : null;
    directory.rotation().forEach(each -> each.refresh(threads));  // DNS may be down at the first failover
  }

  boolean isClosed() {
    return closed;
  }

  /** Logs in if necessary, and returns a response of 2xx. Throws CoordException otherwise. */
  Response send(Route route, Request request) {
    identity.choose(route);
    var forLogin = new Route(route.flight, route.forRenewals, route.expiry, () -> true);
    String token = login.token(route, logIn -> exchange(forLogin, logIn, ""));
    boolean byCertificate = refusals != null && token.isEmpty();
    if (byCertificate) refusals.check(route.flight.endpoint());
    try {
      Response response = exchange(route, request, token);
      login.accepted();
      return response;
    } catch (CoordException e) {
      if (!e.is("unauthenticated")) throw e;
      if (login.refused(token)) throw e.retry(CoordException.Retry.LATER);
      if (byCertificate) refusals.refused(route.flight.endpoint(), e);
      throw e;
    }
  }

  /** Returns whatever responds, which may be a proxy or another cluster. The token may be empty. */
  Response transfer(Route route, Request request, String token) {
    Endpoint endpoint = route.flight.endpoint();
    Deque<Connection> idle = endpoint.idle(route.forRenewals);
    Connection connection = route.flight.fresh() ? null : takeIdle(idle, route.expiry);
    if (connection == null) connection = dial(endpoint, route.expiry);
    if (!route.gate.getAsBoolean()) {
      keep(idle, connection, UNUSED_FOR);
      throw new CoordException("cancelled", "the call has ended");
    }
    Response response;
    try {
      response = exchange(connection, route, head(endpoint, request, token), request.body);
    } catch (IOException e) {
      connection.close();
      // If the member has restarted, each of its other connections would cost an attempt.
      while (Clock.now() < route.expiry && (connection = idle.poll()) != null) connection.close();
      throw failure(endpoint, e, "connectionLost", Outcome.UNKNOWN);
    }
    if (response.isFromMember()) {
      endpoint.cluster = response.cluster();
      endpoint.respondedAt = Clock.now();
    }
    // A connection keeps the certificate of its handshake, so a replaced file needs a new one.
    if (response.status() == 401 && refusals != null && connection.context != tls.get()) {
      connection.close();
      throw new CoordException("connectionLost", response.error(endpoint.address).outcome(),
          endpoint.address + " has refused the earlier certificate", null);
    }
    // A balancer or DNS may have tied this connection to a member without a quorum or a cluster. A
    // young one stays, so that an outage costs at most one handshake a second.
    boolean suspect = (response.status() >= 500 || response.cluster() == null)
        && Clock.now() > connection.openedAt + 1000;
    if (suspect || response.header("connection").contains("close")) {
      connection.close();
    } else {
      keep(idle, connection, IDLE_FOR);
    }
    return response;
  }

  /** Called after an outage has cost a call or a hold. No library can bypass the JVM's cache of names. */
  void noteOutage() {
    String seconds = Objects.requireNonNullElse(Security.getProperty("networkaddress.cache.ttl"),
        System.getProperty("sun.net.inetaddr.ttl", "30"));
    long now = Clock.now();
    List<String> silent = directory.rotation().stream()
        .filter(each -> each.isName() && now > each.respondedAt + timeout / 2)
        .map(each -> each.host).distinct().toList();
    if (silent.isEmpty() || seconds.strip().matches("[012]") || now < hintDueAt) return;
    hintDueAt = now + HINT_INTERVAL;
    threads.warn("no member responds at " + silent + ". If a name has moved, the JVM's cache hides its new address: "
        + "set the security property networkaddress.cache.ttl to 1 (it is " + seconds
        + "), or start Java with -Dsun.net.inetaddr.ttl=1", null);
  }

  void closeExpired(long now) {
    for (Connection each : open) {
      if (now >= each.expiry) each.close();
    }
    for (Endpoint each : directory.all()) {
      each.idle(true).removeIf(connection -> now >= connection.expiry);
      each.idle(false).removeIf(connection -> now >= connection.expiry);
    }
  }

  void close() {
    closed = true;
    open.forEach(Connection::close);
  }

  /** Like send, with the given token or none. */
  private Response exchange(Route route, Request request, String token) {
    // Without TLS, credentials wait for a member's response at this address. The client may only lack its CA.
    boolean isLogin = request.path.equals("/v1/login");
    if (tls == null && (!token.isEmpty() || isLogin)) identity.requireMember(route);
    boolean bare = request.bare && !needsJson;
    Response response = transfer(route, request, token);
    identity.check(route.flight, response);
    if (response.cluster() != null && response.status() < 500 && response.status() != 401 && !isLogin) {
      if (refusals != null) refusals.accepted(route.flight.endpoint());
      directory.served(route.flight.endpoint(), request.method.equals("GET"));
      roster.announce(response.membersVersion());
    }
    if (!response.isSuccess()) throw response.error(route.flight.endpoint().address);
    if (bare && !response.isIntactBareValue()) {
      needsJson = true;
      throw failure(route.flight.endpoint(), new IOException("a proxy has changed the response"), "connectionLost",
          Outcome.UNKNOWN);
    }
    return response;
  }

  private Response exchange(Connection connection, Route route, String head, byte[] body) throws IOException {
    return connection.exchange(head, body, () -> {
      if (route.onArrival.getAsBoolean()) connection.expiry = Math.max(route.expiry, Clock.now() + timeout);
    });
  }

  private String head(Endpoint endpoint, Request request, String token) {
    String cluster = identity.id();
    return request.method + " " + request.target() + " HTTP/1.1\r\nHost: " + endpoint.address
        + "\r\nUser-Agent: coord-java\r\nAccept: application/" + (request.bare && !needsJson ? "octet-stream" : "json")
        + (cluster == null ? "" : "\r\nCoord-Cluster: " + cluster)
        + (token.isEmpty() ? "" : "\r\nAuthorization: Bearer " + token)
        + (request.number == null ? "" : "\r\nIdempotency-Key: " + request.number)
        + (request.method.equals("GET") ? "" : "\r\nContent-Length: " + request.body.length)
        + "\r\n\r\n";
  }

  private static Connection takeIdle(Deque<Connection> idle, long expiry) {
    for (Connection each = idle.poll(); each != null; each = idle.poll()) {
      if (each.expiry > Clock.now() + 1000) {  // or else the keeper might close it just now
        each.expiry = expiry;
        return each;
      }
      each.close();
    }
    return null;
  }

  private static void keep(Deque<Connection> idle, Connection connection, long millis) {
    connection.expiry = Clock.now() + millis;
    idle.push(connection);
  }

  private Connection dial(Endpoint endpoint, long expiry) {
    try {
      SSLContext context = tls == null ? null : tls.get();
      for (Iterator<InetSocketAddress> next = endpoint.addresses(threads).iterator();;) {
        var connection = new Connection(open, expiry);
        try {
          if (closed) throw CoordException.closed();
          connection.connect(next.next(), endpoint.host, context);
          return connection;
        } catch (IOException | RuntimeException e) {
          connection.close();
          if (!(e instanceof SocketException) || !next.hasNext() || Clock.now() >= expiry) throw e;
        }
      }
    } catch (IOException e) {
      throw failure(endpoint, e, "unreachable", Outcome.NOT_APPLIED);
    }
  }

  private static CoordException failure(
      Endpoint endpoint, IOException cause, String code, Outcome outcome) {
    String message = endpoint.address + ": " + cause;
    // The JDK also wraps a lost connection in an SSLException.
    if (cause instanceof SSLException && !(cause.getCause() instanceof IOException)
        || cause instanceof ProtocolException) {
      return new CoordException(cause instanceof SSLException ? "tls" : "internal", outcome, message,
          cause).retry(CoordException.Retry.ELSEWHERE);
    }
    return new CoordException(code, outcome, message, cause);
  }
}
