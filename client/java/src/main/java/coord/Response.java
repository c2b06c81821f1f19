package coord;

import coord.CoordException.Outcome;
import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;

/** An HTTP response, with its headers in lower case and the time when its request was sent. */
record Response(int status, Map<String, String> headers, byte[] body, long sentAt) {
  String header(String name) {
    return headers.getOrDefault(name, "");
  }

  /** Returns the revision at which the member responded, or 0. */
  long revision() {
    String text = header("coord-revision");
    return text.isEmpty() ? 0 : new Json(Map.of("revision", text)).number("revision");
  }

  Json json() {
    return Json.parse(body);
  }

  /** Any other response is a proxy's page, whatever its status and its body. */
  boolean isFromMember() {
    return !header("coord-cluster").isEmpty();
  }

  /** Returns the id of the member's cluster. It is null for a page, and before the member has joined. */
  String cluster() {
    return isFromMember() && !header("coord-cluster").equals("0") ? header("coord-cluster") : null;
  }

  boolean isSuccess() {
    return status < 300 && isFromMember();
  }

  /** Interprets any other response. Only a member's own problem can end a call. */
  CoordException error(String address) {
    if (header("coord-refusal").equals("tls")) {
      return new CoordException("tls", address
          + " accepts only TLS: give a login file in COORDCTL_LOGIN, or the CA in COORDCTL_TLS_CA")
          .retry(CoordException.Retry.ELSEWHERE);
    }
    Json problem = isFromMember() && header("content-type").startsWith("application/problem+json") ? json() : null;
    if (problem == null || !problem.has("code") || !problem.has("outcome")) {
      // The proxy may have passed the request on.
      return new CoordException("unreachable", Outcome.UNKNOWN,
          address + " responded with HTTP " + status + ", but not as a member", null);
    }
    Outcome outcome = switch (problem.text("outcome")) {
      case "notApplied" -> Outcome.NOT_APPLIED;
      case "applied" -> Outcome.APPLIED;
      default -> Outcome.UNKNOWN;
    };
    var error = new CoordException(problem.text("code"), outcome, problem.text("message"), null);
    error.revision = revision();
    error.retryAfter = problem.has("retry_after_ms") ? problem.number("retry_after_ms") : 0;
    boolean local = headers.containsKey("coord-refusal") || error.is("unknownRoute");
    return local ? error.retry(CoordException.Retry.ELSEWHERE) : error;
  }

  /** Parses the HTTP/1.1 responses of one connection, in each form that a proxy may give them. */
  static final class Reader {
    private static final int HEAD_BYTES_MAX = 64 << 10;
    private static final int BODY_BYTES_MAX = 256 << 20;

    private final InputStream input;
    private int headBytesLeft;

    Reader(InputStream input) {
      this.input = new BufferedInputStream(input, 4096);
    }

    /** The response has "connection: close" if the connection cannot carry another request. */
    Response read(long sentAt) throws IOException {
      headBytesLeft = HEAD_BYTES_MAX;
      String first;
      int status;
      Map<String, String> headers;
      do {
        first = line();
        if (!first.startsWith("HTTP/1.") || first.length() < 12) {
          throw new ProtocolException("the response is not HTTP");
        }
        status = size(first.substring(9, 12), 10);
        headers = headers();
      } while (status < 200);
      if (first.startsWith("HTTP/1.0")) headers.put("connection", "close");
      return new Response(status, headers, status == 204 ? new byte[0] : body(headers), sentAt);
    }

    private Map<String, String> headers() throws IOException {
      var headers = new HashMap<String, String>();
      for (String line = line(); !line.isEmpty(); line = line()) {
        int colon = line.indexOf(':');
        if (colon < 0) throw new ProtocolException("a header has no colon");
        String lower = line.toLowerCase(Locale.ROOT);
        headers.put(lower.substring(0, colon), lower.substring(colon + 1).strip());
      }
      return headers;
    }

    private byte[] body(Map<String, String> headers) throws IOException {
      if (headers.containsKey("transfer-encoding")) return chunks();
      if (headers.containsKey("content-length")) return bytes(size(headers.get("content-length"), 10));
      headers.put("connection", "close");
      return input.readNBytes(BODY_BYTES_MAX);
    }

    private byte[] chunks() throws IOException {
      var body = new ByteArrayOutputStream();
      while (true) {
        headBytesLeft = HEAD_BYTES_MAX;
        int size = size(line().split(";", 2)[0].strip(), 16);
        if (size == 0) break;
        if (size > BODY_BYTES_MAX - body.size()) throw new ProtocolException("the body is too large");
        body.write(bytes(size));
        if (!line().isEmpty()) throw new ProtocolException("a chunk exceeds its size");
      }
      headers();  // the trailers
      return body.toByteArray();
    }

    private byte[] bytes(int size) throws IOException {
      byte[] bytes = input.readNBytes(size);
      if (bytes.length < size) throw new EOFException("the response ended early");
      return bytes;
    }

    private String line() throws IOException {
      var line = new StringBuilder();
      for (int next = input.read(); next != '\n'; next = input.read()) {
        if (next < 0) throw new EOFException("the connection was closed");
        if (--headBytesLeft < 0) throw new ProtocolException("the headers are too large");
        if (next != '\r') line.append((char) next);
      }
      return line.toString();
    }

    private static int size(String digits, int radix) throws ProtocolException {
      try {
        int size = Integer.parseInt(digits, radix);
        if (size >= 0 && size <= BODY_BYTES_MAX) return size;
        throw new ProtocolException("the size " + size + " is out of range");
      } catch (NumberFormatException e) {
        throw new ProtocolException("a size or status is not a number");
      }
    }
  }
}
