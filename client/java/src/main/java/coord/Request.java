package coord;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLEncoder;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.StringJoiner;
import java.util.function.Supplier;

/**
 * A request of the HTTP API. One thread builds it, and its attempts only read it.
 *
 * <p>Keys and names go in the query, because proxies normalize paths.
 */
final class Request {
  final String method;
  final String path;
  byte[] body = {};
  /** The Idempotency-Key, or null. */
  String number;
  /** How long the member may hold its response back, in milliseconds. */
  long wait;
  /** A get, which asks for the value without JSON. */
  boolean bare;
  private final Map<String, Object> query = new LinkedHashMap<>();

  Request(String method, String path) {
    this.method = method;
    this.path = path;
  }

  /** String.getBytes would put "?" for half a character, and so address another key. */
  static byte[] utf8(String text) {
    if (isWellFormed(text)) return text.getBytes(UTF_8);
    throw new CoordException("invalidArgument", "a string has half of a surrogate pair, which UTF-8 cannot encode");
  }

  static boolean isWellFormed(String text) {
    return text.codePoints().noneMatch(each -> Character.getType(each) == Character.SURROGATE);
  }

  /** A null value is left out, and a Supplier is asked at each attempt. */
  Request with(String name, Object given) {
    Object value = Keys.toWire(name, given);
    if (value instanceof String text) utf8(text);  // here, because the caller must get the error
    if (value != null) query.put(name, value);
    return this;
  }

  Request with(Map<String, ?> arguments) {
    arguments.forEach(this::with);
    return this;
  }

  Request waiting(long millis) {
    wait = millis;
    return with("wait", millis + "ms");
  }

  Request body(byte[] bytes) {
    body = bytes;
    return this;
  }

  Request json(Map<String, ?> fields) {
    return body(utf8(Json.write(fields)));
  }

  Request numbered(Session session) {
    number = session.nextNumber();
    return this;
  }

  boolean isWatch() {
    return query.containsKey("after");
  }

  String target() {
    var text = new StringJoiner("&", path + "?", "").setEmptyValue(path);
    query.forEach((name, value) -> {
      byte[] bytes = value instanceof byte[] exact ? exact
          : String.valueOf(value instanceof Supplier<?> late ? late.get() : value).getBytes(UTF_8);
      text.add(name + "=" + URLEncoder.encode(new String(bytes, ISO_8859_1), ISO_8859_1).replace("+", "%20"));
    });
    return text.toString();
  }
}
