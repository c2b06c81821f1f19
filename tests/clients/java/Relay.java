package coord;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.BufferedInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.regex.Pattern;

/** A proxy in front of the member, which treats each response as the test says. */
final class Relay implements AutoCloseable {
  private static final Pattern LENGTH = Pattern.compile("(?i)content-length: (\\d+)");
  /** What a trickling response gets in a tenth of a second. */
  private static final int TRICKLE_BYTES = 1000;

  /** The member has served the request, unless the treatment has a response of its own. */
  enum Treatment {
    PASS(null), CUT(null), STALL_HALFWAY(null), DELAY(null), TRICKLE(null),
    BAD_GATEWAY("HTTP/1.1 502 Bad Gateway\r\nContent-Length: 6\r\n\r\n<html>"),
    NOT_HTTP("SSH-2.0-Other\r\n"),
    /** From a member, whose id of 0 fits any cluster. */
    UNAUTHENTICATED(problem(401, "unauthenticated").replaceFirst("\r\n", "\r\nCoord-Cluster: 0\r\n"));

    final String response;

    Treatment(String response) {
      this.response = response;
    }
  }

  final List<String> requests = new CopyOnWriteArrayList<>();
  volatile Function<String, Treatment> rule = request -> Treatment.PASS;
  volatile long delayMillis;
  /** A change closes each connection at its next request. */
  volatile String upstream = System.getenv("COORDCTL_ENDPOINTS");
  private final ServerSocket listener;

  Relay() throws IOException {
    listener = new ServerSocket(0, 100, InetAddress.getByName("127.0.0.1"));
    Support.start(() -> {
      while (true) {
        Socket client = listener.accept();
        Support.start(() -> serve(client));
      }
    });
  }

  String address() {
    return listener.getInetAddress().getHostAddress() + ":" + port();
  }

  int port() {
    return listener.getLocalPort();
  }

  /** The client stays, or else it would find a way around the relay. */
  Settings settings() {
    return new Settings().endpoints(address()).stay();
  }

  /** Treats the next few requests that begin with this text. */
  void treat(String start, int count, Treatment treatment) {
    var left = new AtomicInteger(count);
    rule = request -> request.startsWith(start) && left.getAndDecrement() > 0 ? treatment : Treatment.PASS;
  }

  long count(String start) {
    return requests.stream().filter(each -> each.startsWith(start)).count();
  }

  @Override
  public void close() throws IOException {
    listener.close();
  }

  private void serve(Socket client) throws IOException, InterruptedException {
    String[] address = upstream.split(":");
    try (client; var member = new Socket(address[0], Integer.parseInt(address[1]))) {
      var fromClient = new BufferedInputStream(client.getInputStream());
      var fromMember = new BufferedInputStream(member.getInputStream());
      while (true) {
        String request = message(fromClient);
        if (!upstream.equals(String.join(":", address))) return;
        requests.add(request);
        Treatment treatment = rule.apply(request);
        String response = treatment.response;
        if (response == null) {
          member.getOutputStream().write(request.getBytes(ISO_8859_1));
          response = message(fromMember);
        }
        if (treatment == Treatment.CUT) return;
        if (treatment == Treatment.DELAY) Thread.sleep(delayMillis);
        while (treatment == Treatment.TRICKLE && response.length() > TRICKLE_BYTES) {
          client.getOutputStream().write(response.getBytes(ISO_8859_1), 0, TRICKLE_BYTES);
          response = response.substring(TRICKLE_BYTES);
          Thread.sleep(100);
        }
        int missing = treatment == Treatment.STALL_HALFWAY ? 5 : 0;
        client.getOutputStream().write(response.getBytes(ISO_8859_1), 0, response.length() - missing);
      }
    }
  }

  private static String problem(int status, String code) {
    return page(status, "application/problem+json",
        "{\"code\":\"" + code + "\",\"outcome\":\"notApplied\",\"message\":\"\"}");
  }

  private static String page(int status, String type, String body) {
    return "HTTP/1.1 " + status + "\r\nContent-Type: " + type + "\r\nContent-Length: " + body.length() + "\r\n\r\n"
        + body;
  }

  private static String message(InputStream input) throws IOException {
    var head = new StringBuilder();
    while (head.lastIndexOf("\r\n\r\n") < 0) {
      int next = input.read();
      if (next < 0) throw new IOException("closed");
      head.append((char) next);
    }
    int length = LENGTH.matcher(head).results().mapToInt(each -> Integer.parseInt(each.group(1))).sum();
    return head + new String(input.readNBytes(length), ISO_8859_1);
  }
}
