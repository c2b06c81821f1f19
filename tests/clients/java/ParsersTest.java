package coord;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.util.stream.Collectors.joining;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.junit.jupiter.api.Test;

/** JSON, HTTP responses, the settings, and time. */
final class ParsersTest {
  private final Random random = new Random(Long.parseLong(System.getenv("SEED")));

  @Test
  void anyValueComesBackInAnySpelling() {
    for (int i = 0; i < 3000; i++) {
      Object value = anyValue(4);
      assertEquals(value, Json.Reader.read(anySpelling(value)));
      assertEquals(value, Json.Reader.read(Json.write(value)));
    }
  }

  @Test
  void damagedJsonFailsOnlyAsMalformed() {
    String marks = "{}[]\",:\\u0159-+.eE tn\n\0";
    for (int i = 0; i < 5000; i++) {
      String text = anySpelling(anyList(3)).strip();
      int at = random.nextInt(text.length());
      Support.fails("internal", () -> Json.Reader.read(text.substring(0, at)));
      try {
        Json.Reader.read(text.substring(0, at) + marks.charAt(random.nextInt(marks.length())) + text.substring(at + 1));
      } catch (CoordException e) {
        assertEquals("internal", e.code());
      }
    }
    for (String text : List.of("[1,]", "{\"a\":1,}", "{a:1}", "[1 2]", "01", "+1", "1.", ".5", "1e", "-", "NaN", "nul",
        "1 1", "\"\n\"", "\"\\x0041\"", "\"\\u00g1\"", "\"\\u+041\"", "'a'", "{\"a\" 1}")) {
      Support.fails("internal", () -> Json.Reader.read(text));
    }
  }

  @Test
  void aLongBodyComesBackInAnyChunks() throws IOException {
    for (int i = 0; i < 30; i++) {
      String text = "aä€\uD83D\uDE00\n".repeat(random.nextInt(12_000)) + "x".repeat(random.nextInt(4));
      String body = new String(Request.utf8(Json.write(Map.of("a", text))), ISO_8859_1);
      var sent = new StringBuilder("HTTP/1.1 200 OK\r\nCoord-Cluster: 1\r\nTransfer-Encoding: chunked\r\n\r\n");
      for (int at = 0, size; at < body.length(); at += size) {
        size = Math.min(body.length() - at, 1 + random.nextInt(9000));
        sent.append(Integer.toHexString(size)).append("\r\n").append(body, at, at + size).append("\r\n");
      }
      assertEquals(text, read(sent + "0\r\n\r\n").json().text("a"));
    }
  }

  @Test
  void nestingHasALimit() {
    Json.Reader.read("[".repeat(64) + "]".repeat(64));
    Support.fails("internal", () -> Json.Reader.read("[".repeat(65) + "]".repeat(65)));
    Support.fails("internal", () -> Json.Reader.read("{\"a\":".repeat(1_000_000)));
  }

  @Test
  void eachFormOfResponseHasTheSameBody() throws IOException {
    Map.of("HTTP/1.1 200 OK\r\nCONTENT-length:  5\r\n\r\nhelloNEXT", "",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200\r\nContent-Length: 5\r\n\r\nhello", "",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;a=b\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n", "",
        "HTTP/1.1 200 OK\r\nA: b\r\n\tc\r\nContent-Length:\r\n 5\r\n\r\nhello", "",
        "HTTP/1.0 200 OK\r\nContent-Length: 5\r\n\r\nhello", "close",
        "HTTP/1.1 200 OK\r\n\r\nhello", "close").forEach((text, connection) -> {
          Response response = assertDoesNotThrow(() -> read(text));
          assertEquals("hello", new String(response.body(), ISO_8859_1));
          assertEquals(connection, response.header("connection"));
        });
    assertEquals(0, read("HTTP/1.1 204 No Content\r\n\r\nNEXT").body().length);
  }

  @Test
  void brokenResponsesFail() {
    String ok = "HTTP/1.1 200 OK\r\n";
    for (String text : List.of("", "SSH-2.0-OpenSSH_9\r\n", ok + "Content-Length: 6\r\n\r\nhello", ok + "word\r\n\r\n",
        ok + "Content-Length: -1\r\n\r\n", ok + "Content-Length: 9999999999\r\n\r\n",
        ok + "Transfer-Encoding: chunked\r\n\r\n1\r\nhe\r\n0\r\n\r\n", ok + "A: b\r\n".repeat(20_000) + "\r\n")) {
      assertThrows(IOException.class, () -> read(text));
    }
  }

  @Test
  void aProxysPageEndsNoSession() throws IOException {
    CoordException error = read("HTTP/1.1 403 Forbidden\r\n\r\n{\"code\":\"leaseNotFound\"}").error("proxy");
    assertFalse(error.endedSession());
    assertEquals(CoordException.Retry.LATER, error.retry);
    assertEquals(CoordException.Outcome.UNKNOWN, error.outcome());
  }

  @Test
  void settingsAreReadAsCoordctlReadsThem() {
    var settings = new Settings(Map.of("COORDCTL_ENDPOINTS", "db1.; [::1]:5 db_3:80,", "COORDCTL_TIMEOUT", "1m1.5s"));
    assertEquals(List.of("db1:4701 db1", "[::1]:5 ::1", "db_3:80 db_3"),
        settings.parseEndpoints().stream().map(each -> each.address + " " + each.host).toList());
    assertEquals(61_500, settings.parseTimeout());
    for (String wrong : List.of("ENDPOINTS=http://db1", "ENDPOINTS=, ;", "ENDPOINTS=db1:70000", "TIMEOUT=5",
        "TIMEOUT=0s", "TIMEOUT=-1s", "TLS=maybe", "USER=ada", "TOKEN=a\r\nHost: b")) {
      String[] parts = wrong.split("=");
      Support.fails("invalidArgument", () -> new Client(new Settings(Map.of("COORDCTL_" + parts[0], parts[1]))));
    }
  }

  @Test
  void timersAreThoseOfTheManual() {
    var timers = new Session.Timers(10_000);
    assertEquals(List.of(8333L, 2500L, 1750L, 1250L, 875L, 8333L), List.of(timers.validFor(), timers.renewAfter(false),
        timers.renewAfter(true), timers.rivalAfter(false), timers.rivalAfter(true), timers.giveUpAfter()));
  }

  @Test
  void theClockCountsASuspendButNoChangeOfTheDate() {
    long[] wall = {0};
    long[] uptime = {500};
    var linux = new Clock(() -> -7, () -> wall[0], () -> uptime[0]);
    var other = new Clock(() -> -7, () -> wall[0], () -> -1);
    wall[0] -= 9000;
    assertEquals(List.of(0L, 0L), List.of(linux.read(), other.read()));
    wall[0] += 4000;
    assertEquals(List.of(0L, 4000L), List.of(linux.read(), other.read()));
    wall[0] += 20_000;
    uptime[0] += 20_000;
    assertEquals(List.of(20_000L, 24_000L), List.of(linux.read(), other.read()));
  }

  private static Response read(String text) throws IOException {
    return new Response.Reader(new ByteArrayInputStream(text.getBytes(ISO_8859_1))).read(0);
  }

  /** A second writer, which chooses among the forms that JSON allows. */
  private String anySpelling(Object value) {
    String text = String.valueOf(value);
    if (value instanceof List<?> items) {
      text = items.stream().map(this::anySpelling).collect(joining(",", "[" + anySpace(), "]"));
    } else if (value instanceof Map<?, ?> fields) {
      text = fields.entrySet().stream().map(each -> anySpelling(each.getKey()) + ":" + anySpelling(each.getValue()))
          .collect(joining(",", "{" + anySpace(), "}"));
    } else if (value instanceof String plain) {
      text = plain.chars().mapToObj(this::anyEscape).collect(joining("", "\"", "\""));
    } else if (value instanceof Double && random.nextBoolean()) {
      text = text.replaceFirst("E(?=[0-9])", "e+");
    }
    return anySpace() + text + anySpace();
  }

  private String anyEscape(int unit) {
    String brief = Map.of('"', "\\\"", '\\', "\\\\", '/', "\\/", '\b', "\\b", '\f', "\\f", '\n', "\\n", '\r', "\\r",
        '\t', "\\t").getOrDefault((char) unit, unit < ' ' ? null : String.valueOf((char) unit));
    return brief != null && random.nextInt(4) > 0 ? brief
        : "\\u" + String.format(random.nextBoolean() ? "%04x" : "%04X", unit);
  }

  private String anySpace() {
    return " \t\r\n".substring(random.nextInt(5));
  }

  private Object anyValue(int depth) {
    return switch (random.nextInt(depth == 0 ? 5 : 7)) {
      case 0 -> null;
      case 1 -> random.nextBoolean();
      case 2 -> random.nextLong() >> random.nextInt(64);
      case 3 -> random.nextGaussian() * Math.pow(10, random.nextInt(-30, 30));
      case 4 -> anyText();
      case 5 -> anyList(depth);
      default -> {
        var fields = new LinkedHashMap<String, Object>();
        anyList(depth).forEach(each -> fields.put(anyText(), each));
        yield fields;
      }
    };
  }

  private List<Object> anyList(int depth) {
    var items = new ArrayList<Object>();
    for (int left = random.nextInt(5); left > 0; left--) items.add(anyValue(depth - 1));
    return items;
  }

  private String anyText() {
    var text = new StringBuilder();
    for (int left = random.nextInt(8); left > 0; left--) {
      text.appendCodePoint(random.nextInt(random.nextInt(4) > 0 ? 128 : 0x20000));
    }
    return text.toString();
  }
}
