package coord;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.BufferedOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.UnknownHostException;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;

/** One address of the cluster: its last good IP addresses, and its idle connections. */
final class Endpoint {
  private static final Pattern ITEM = Pattern.compile("[^,;\\s]+");
  /** DNS limits a label to 63 characters, which keeps a token from being looked up and shown as a name. */
  private static final Pattern FORM =
      Pattern.compile("(?!.*[\\w-]{64})(\\[[\\w:.%-]+]|[\\w.-]+)(?::([0-9]{1,5}))?");

  /** HOST:PORT, as in the Host header. */
  final String address;
  /** The name that the certificate must have. */
  final String host;
  /** The cluster of the member that has last responded here, or null. */
  volatile String cluster;
  volatile long respondedAt = -Clock.NEVER;
  private final String dnsName;
  private final int port;
  private final AtomicBoolean resolving = new AtomicBoolean();
  private volatile List<InetAddress> known = List.of();
  private final Deque<Connection> idleForCalls = new ConcurrentLinkedDeque<>();
  private final Deque<Connection> idleForRenewals = new ConcurrentLinkedDeque<>();

  private Endpoint(String dnsName, int port) {
    this.dnsName = dnsName;
    this.port = port;
    host = dnsName.replaceAll("^\\[|[].]$", "");
    address = dnsName.replaceAll("\\.$", "") + ":" + port;
  }

  /** Returns the same name and port, fixed to this IP address. */
  private Endpoint pinnedTo(InetAddress ip) {
    var pinned = new Endpoint(dnsName, port);
    pinned.known = List.of(ip);
    pinned.resolving.set(true);
    return pinned;
  }

  static Optional<Endpoint> parse(String text) {
    Matcher parts = FORM.matcher(text);
    int port = !parts.matches() ? 0 : parts.group(2) == null ? 4701 : Integer.parseInt(parts.group(2));
    return port < 1 || port > 65_535 ? Optional.empty() : Optional.of(new Endpoint(parts.group(1), port));
  }

  /** An error names the source, and shows no part of the list, which may be a key. */
  static List<Endpoint> parseAll(String list, String source) {
    var all = new ArrayList<Endpoint>();
    for (Matcher item = ITEM.matcher(list); item.find();) {
      String problem = item.group().contains("://") ? "a URL: write HOST:PORT, and set TLS apart" : "not HOST:PORT";
      all.add(parse(item.group()).orElseThrow(() ->
          new CoordException("invalidArgument", "endpoint " + (all.size() + 1) + " of " + source + " is " + problem)));
    }
    if (all.isEmpty()) throw new CoordException("invalidArgument", "no endpoint is given");
    return all;
  }

  /** Whether its IP addresses can change. */
  boolean isName() {
    return !host.matches("[0-9.]+|.*:.*|localhost");
  }

  /** Newest first, so that a balancer's connection to a working member is used again. */
  Deque<Connection> idle(boolean forRenewals) {
    return forRenewals ? idleForRenewals : idleForCalls;
  }

  /** Returns the IP addresses in a random order. Only a name's first lookup can block. */
  List<InetSocketAddress> addresses(Threads threads) throws UnknownHostException {
    if (known.isEmpty()) {
      resolve();
    } else {
      refresh(threads);
    }
    var all = new ArrayList<InetSocketAddress>();
    known.forEach(each -> all.add(new InetSocketAddress(each, port)));
    Collections.shuffle(all);
    return all;
  }

  /** Returns an endpoint for each of several IP addresses, or else itself. Only a name's first lookup can block. */
  List<Endpoint> split() {
    try {
      if (known.isEmpty()) resolve();
    } catch (UnknownHostException ignored) {
      // The next dial reports the error.
    }
    List<InetAddress> all = known;
    return all.size() > 1 ? all.stream().map(this::pinnedTo).toList() : List.of(this);
  }

  void refresh(Threads threads) {
    if (!resolving.compareAndSet(false, true)) return;
    threads.run(() -> {
      try {
        resolve();
      } catch (UnknownHostException ignored) {
        // The last good addresses stay. Without any, the next dial reports the error.
      } finally {
        resolving.set(false);
      }
    });
  }

  private void resolve() throws UnknownHostException {
    known = List.of(InetAddress.getAllByName(dnsName));
  }

  /**
   * A blocking connection that carries one request at a time. Any thread may close it.
   *
   * <p>It has no timeouts. The keeper closes it at its expiry, which ends a stalled dial, handshake,
   * write or body alike.
   */
  static final class Connection {
    volatile long expiry;
    final long openedAt = Clock.now();
    /** That of its handshake, or null. */
    SSLContext context;
    private final Socket socket = new Socket(Proxy.NO_PROXY);
    private final Set<Connection> open;
    private OutputStream output;
    private Response.Reader reader;

    /** The connection is in the given set until it is closed. */
    Connection(Set<Connection> open, long expiry) {
      this.open = open;
      this.expiry = expiry;
      open.add(this);
    }

    /** Uses TLS unless the context is null. */
    void connect(InetSocketAddress address, String host, SSLContext context) throws IOException {
      this.context = context;
      socket.setTcpNoDelay(true);
      socket.connect(address);
      Socket stream = context == null ? socket : handshake(host, address.getPort(), context);
      output = new BufferedOutputStream(stream.getOutputStream(), 4096);
      reader = new Response.Reader(stream.getInputStream());
    }

    /** Runs the hook whenever a part of a member's body has arrived. */
    Response exchange(String head, byte[] body, Runnable onArrival) throws IOException {
      long sentAt = Clock.now();
      try {
        output.write(head.getBytes(ISO_8859_1));
        output.write(body);
        output.flush();
      } catch (IOException e) {
        // The member may have refused a large body before its end, and said why.
        Response early = reader.read(sentAt, onArrival);
        early.headers().put("connection", "close");
        return early;
      }
      return reader.read(sentAt, onArrival);
    }

    /** Closes the socket below TLS, because TLS would first write to a member that may hang. */
    void close() {
      open.remove(this);
      try {
        socket.close();
      } catch (IOException ignored) {
        // The descriptor is released all the same.
      }
    }

    private Socket handshake(String host, int port, SSLContext context) throws IOException {
      var secure = (SSLSocket) context.getSocketFactory().createSocket(socket, host, port, true);
      SSLParameters parameters = secure.getSSLParameters();
      // The JDK refuses any name with an underscore, as in Docker Swarm, and sends no SNI for one without a dot.
      boolean underscore = host.contains("_");
      if (!underscore) parameters.setEndpointIdentificationAlgorithm("HTTPS");
      if (host.matches("(?i)[a-z]([a-z0-9-]*[a-z0-9])?")) parameters.setServerNames(List.of(new SNIHostName(host)));
      secure.setSSLParameters(parameters);
      secure.startHandshake();
      if (underscore) Tls.requireName((X509Certificate) secure.getSession().getPeerCertificates()[0], host);
      return secure;
    }
  }
}
