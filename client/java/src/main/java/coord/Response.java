package coord;

import coord.CoordException.Outcome;
import java.io.BufferedInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;

/** An HTTP response, with its headers in lower case and the time when its request was sent. */
record Response(int status, Map<String, String> headers, byte[] body, long sentAt) {
  /**
   * The memory for a body. With its parsed form it may take twice as much. A member's largest response is under
   * 256 MiB: a watch's revision of 37 MiB of keys and values, in which each byte needs an escape of six.
   */
  static final long BYTES_MAX = Math.min(256 << 20, Runtime.getRuntime().maxMemory() / 4);
  static final String TOO_LARGE = "the response is too large" + (BYTES_MAX < 256 << 20 ? " for the heap (-Xmx)" : "");

  String header(String name) {
    return headers.getOrDefault(name, "");
  }

  /** Returns the revision at which the member responded, or 0. */
  long revision() {
    return Math.max(0, number("coord-revision"));
  }

  /** Returns the version of the list of members, or 0. */
  long membersVersion() {
    return Math.max(0, number("coord-members"));
  }

  Json json() {
    return Json.parse(body);
  }

  /** Returns the key of a get, which has come as JSON or as a bare value. */
  KeyValue item(Object key) {
    if (!headers.containsKey("coord-version")) return new KeyValue(json());
    var fields = new HashMap<String, Object>(Map.of("key", key, "value", body, "version", number("coord-version"),
        "create_revision", number("coord-create-revision"), "mod_revision", number("etag")));
    if (headers.containsKey("coord-remaining-ms")) fields.put("remaining_ms", number("coord-remaining-ms"));
    return new KeyValue(new Json(fields));
  }

  /** A proxy may change the headers or the encoding. Unlike JSON, a bare value does not show that it is cut short. */
  boolean isIntactBareValue() {
    long created = number("coord-create-revision");
    long modified = number("etag");
    String coding = header("transfer-encoding");
    return (coding.isEmpty() ? headers.containsKey("content-length") : coding.equals("chunked"))
        && !headers.containsKey("content-encoding") && number("coord-version") >= 0
        && (!headers.containsKey("coord-remaining-ms") || number("coord-remaining-ms") >= 0)
        && 0 <= created && created <= modified && modified <= number("coord-revision");
  }

  /** Returns -1 unless the header is a number, or a tag of one. A proxy may make the tag weak. */
  private long number(String name) {
    try {
      return Long.parseLong(header(name).replace("w/", "").replace("\"", ""));
    } catch (NumberFormatException e) {
      return -1;
    }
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
    /** Nothing reads a stranger's body, but a connection can only be used again after its end. */
    private static final int STRANGER_BYTES_MAX = 4 << 10;
    private static final int PIECE_BYTES = 4 << 10;
    /** So many pieces of a body do not count in ARRIVING, so that renewals always pass. */
    private static final int FREE_PIECES = 16;
    /** The bytes of all bodies that are arriving in this JVM. */
    private static final AtomicLong ARRIVING = new AtomicLong();

    private final InputStream input;
    private final ArrayList<byte[]> pieces = new ArrayList<>();
    private int headBytesLeft;
    private long bodyBytes;
    private boolean fromMember;
    private Runnable onArrival;

    Reader(InputStream input) {
      this.input = new BufferedInputStream(input, 4096);
    }

    Response read(long sentAt) throws IOException {
      return read(sentAt, () -> {});
    }

    /** The response has "connection: close" if the connection cannot carry another request. */
    Response read(long sentAt, Runnable onArrival) throws IOException {
      this.onArrival = onArrival;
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
      String name = null;
      for (String line = line(); !line.isEmpty(); line = line()) {
        String lower = line.toLowerCase(Locale.ROOT);
        int colon = line.indexOf(':');
        if (name != null && line.charAt(0) <= ' ') {  // folded (RFC 9112, section 5.2)
          headers.put(name, (headers.get(name) + " " + lower.strip()).strip());
        } else {
          if (colon < 0) throw new ProtocolException("a header has no colon");
          name = lower.substring(0, colon);
          headers.put(name, lower.substring(colon + 1).strip());
        }
      }
      return headers;
    }

    private byte[] body(Map<String, String> headers) throws IOException {
      fromMember = headers.containsKey("coord-cluster");
      try {
        boolean reusable = headers.containsKey("transfer-encoding") ? chunks()
            : headers.containsKey("content-length") ? bytes(size(headers.get("content-length"), 10)) : bytes(-1);
        if (!reusable) headers.put("connection", "close");
        var body = ByteBuffer.allocate((int) bodyBytes);
        pieces.forEach(piece -> body.put(piece, 0, Math.min(piece.length, body.remaining())));
        return body.array();
      } finally {
        ARRIVING.addAndGet(-Math.max(0L, pieces.size() - FREE_PIECES) * PIECE_BYTES);
        pieces.clear();
        pieces.trimToSize();
        bodyBytes = 0;
      }
    }

    /** Returns false if it has left the rest of a stranger's body unread. */
    private boolean chunks() throws IOException {
      while (true) {
        headBytesLeft = HEAD_BYTES_MAX;
        int size = size(line().split(";", 2)[0].strip(), 16);
        if (size == 0) break;
        if (!bytes(size)) return false;
        if (!line().isEmpty()) throw new ProtocolException("a chunk exceeds its size");
      }
      headers();  // the trailers
      return true;
    }

    /** Adds so many bytes to the body, or all if the size is negative. Returns whether it has read exactly the size. */
    private boolean bytes(int size) throws IOException {
      long end = size < 0 ? Long.MAX_VALUE : bodyBytes + size;
      if (!fromMember && size >= 0 && end > STRANGER_BYTES_MAX) return false;
      while (bodyBytes < end && (fromMember || bodyBytes < STRANGER_BYTES_MAX)) {
        if (Math.max(bodyBytes, size) >= BYTES_MAX) throw new ProtocolException(TOO_LARGE);
        int at = (int) (bodyBytes % PIECE_BYTES);
        if (at == 0) addPiece();
        int count = input.read(pieces.get(pieces.size() - 1), at, (int) Math.min(PIECE_BYTES - at, end - bodyBytes));
        if (count < 0 && size >= 0) throw new EOFException("the response ended early");
        if (count < 0) break;
        bodyBytes += count;
        if (fromMember) onArrival.run();
      }
      return size >= 0;
    }

    private void addPiece() throws IOException {
      pieces.add(new byte[PIECE_BYTES]);
      if (pieces.size() > FREE_PIECES && ARRIVING.addAndGet(PIECE_BYTES) > BYTES_MAX) {
        throw new IOException("with others that are arriving, " + TOO_LARGE);
      }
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
        if (size >= 0) return size;
        throw new ProtocolException("the size " + size + " is out of range");
      } catch (NumberFormatException e) {
        throw new ProtocolException("a size or status is not a number");
      }
    }
  }
}
