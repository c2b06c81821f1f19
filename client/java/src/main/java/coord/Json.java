package coord;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import coord.CoordException.Outcome;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CharsetDecoder;
import java.nio.charset.CodingErrorAction;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Typed access to an object of a response, and the encoding of requests' bodies. */
record Json(Map<?, ?> fields) {
  static Json parse(byte[] body) {
    var reader = new Reader(CharBuffer.allocate(1024).flip(), ByteBuffer.wrap(body));
    return new Json(cast(reader.whole(), Map.class, "the body"));
  }

  /** Takes maps, lists, strings, byte arrays, integers and booleans. */
  static String write(Object value) {
    if (value instanceof Map<?, ?> map) {
      return map.entrySet().stream()
          .map(each -> write(each.getKey()) + ":" + write(Keys.toWire(each.getKey(), each.getValue())))
          .collect(joining(",", "{", "}"));
    }
    if (value instanceof List<?> list) {
      return list.stream().map(Json::write).collect(joining(",", "[", "]"));
    }
    if (value instanceof byte[] bytes) {
      return write(Map.of("base64", Base64.getEncoder().encodeToString(bytes)));
    }
    if (!(value instanceof String text)) return String.valueOf(value);
    var quoted = new StringBuilder("\"");
    for (char each : text.toCharArray()) {
      if (each < ' ' || each == '"' || each == '\\') {
        quoted.append(each < 16 ? "\\u000" : "\\u00").append(Integer.toHexString(each));
      } else {
        quoted.append(each);
      }
    }
    return quoted.append('"').toString();
  }

  static CoordException malformed(String what) {
    return new CoordException("internal", Outcome.UNKNOWN, "malformed response: " + what, null);
  }

  boolean has(String name) {
    return fields.get(name) != null;
  }

  boolean flag(String name) {
    return Boolean.TRUE.equals(fields.get(name));
  }

  /** A counter beyond 2^53 comes as a string. */
  long number(String name) {
    Object value = fields.get(name);
    return cast(value instanceof String text ? Reader.read(text) : value, Long.class, name);
  }

  String text(String name) {
    return fields.get(name) instanceof String text ? text : new String(bytes(name), UTF_8);
  }

  byte[] bytes(String name) {
    if (fields.get(name) instanceof String text) return text.getBytes(UTF_8);
    if (fields.get(name) instanceof byte[] bare) return bare.clone();
    try {
      return Base64.getDecoder().decode(object(name).text("base64"));
    } catch (IllegalArgumentException e) {
      throw malformed(name + " is not base64");
    }
  }

  Json object(String name) {
    return new Json(cast(fields.get(name), Map.class, name));
  }

  List<Json> objects(String name) {
    List<?> items = cast(fields.get(name), List.class, name);
    return items.stream().map(item -> new Json(cast(item, Map.class, name))).toList();
  }

  private static <T> T cast(Object value, Class<T> type, String name) {
    if (!type.isInstance(value)) throw malformed(name + " is not a " + type.getSimpleName());
    return type.cast(value);
  }

  /** Parses JSON (RFC 8259) into maps, lists, strings, longs, doubles, booleans and null. */
  static final class Reader {
    /** Bounds the recursion, so that no response can overflow the stack. */
    static final int DEPTH_MAX = 64;
    private static final Pattern NUMBER =
        Pattern.compile("-?(?:0|[1-9][0-9]*+)(\\.[0-9]++)?([eE][+-]?[0-9]++)?");

    /** What a value and a character may cost in memory, with a field's entry or a growing builder. */
    private static final int VALUE_BYTES = 160;
    private static final int CHAR_BYTES = 6;
    private static final int END = -1;

    /** The next characters. A body is decoded bit by bit, because a whole copy would triple its cost. */
    private final CharBuffer window;
    private final ByteBuffer rest;
    private final CharsetDecoder decoder = UTF_8.newDecoder().onMalformedInput(CodingErrorAction.REPLACE);
    private long bytesLeft;
    private int at;

    private Reader(CharBuffer window, ByteBuffer rest) {
      this.window = window;
      this.rest = rest;
      bytesLeft = 2 * Response.BYTES_MAX - rest.remaining();
    }

    /** Throws only CoordException, with the code "internal". */
    static Object read(String text) {
      return new Reader(CharBuffer.wrap(text.toCharArray()), ByteBuffer.allocate(0)).whole();
    }

    private Object whole() {
      Object value = value(0);
      skipSpace();
      if (peek() != END) throw malformed();
      return value;
    }

    private Object value(int depth) {
      spend(VALUE_BYTES);
      if (accept('"')) return string();
      if (accept('{')) return object(deeper(depth));
      if (accept('[')) return array(deeper(depth));
      var word = new StringBuilder();
      while (peek() > ' ' && ",]}".indexOf(peek()) < 0) word.append(keep(take()));
      return switch (word.toString()) {
        case "true" -> true;
        case "false" -> false;
        case "null" -> null;
        default -> number(word.toString());
      };
    }

    private static int deeper(int depth) {
      if (depth == DEPTH_MAX) throw Json.malformed("JSON with over " + DEPTH_MAX + " levels");
      return depth + 1;
    }

    private Map<String, Object> object(int depth) {
      var fields = new LinkedHashMap<String, Object>();
      if (accept('}')) return fields;
      do {
        expect('"');
        String name = string();
        expect(':');
        fields.put(name, value(depth));
      } while (accept(','));
      expect('}');
      return fields;
    }

    private List<Object> array(int depth) {
      var items = new ArrayList<Object>();
      if (accept(']')) return items;
      do {
        items.add(value(depth));
      } while (accept(','));
      expect(']');
      return items;
    }

    private String string() {
      var result = new StringBuilder();
      for (char next = takeAfterPlain(result); next != '"'; next = takeAfterPlain(result)) {
        if (next < ' ') throw malformed();
        result.append(keep(next == '\\' ? escaped() : next));
      }
      bytesLeft += (long) (CHAR_BYTES - Character.BYTES) * result.length();  // the builder is garbage
      return result.toString();
    }

    /** Copies the window's characters that need no attention in one step, and takes the next one. */
    private char takeAfterPlain(StringBuilder result) {
      char[] all = window.array();
      int start = window.position();
      int end = start;
      while (end < window.limit() && all[end] >= ' ' && all[end] != '"' && all[end] != '\\') end++;
      spend(CHAR_BYTES * (end - start));
      result.append(all, start, end - start);
      at += end - start;
      window.position(end);
      return take();
    }

    private char escaped() {
      char kind = take();
      int index = "\"\\/bfnrt".indexOf(kind);
      if (index >= 0) return "\"\\/\b\f\n\r\t".charAt(index);
      int code = 0;
      for (int i = 0; i < 4; i++) {
        char digit = take();
        if (kind != 'u' || !HexFormat.isHexDigit(digit)) throw malformed();
        code = code * 16 + HexFormat.fromHexDigit(digit);
      }
      return (char) code;
    }

    private Object number(String digits) {
      Matcher matcher = NUMBER.matcher(digits);
      if (!matcher.matches()) throw malformed();
      if (matcher.group(1) != null || matcher.group(2) != null) return Double.valueOf(digits);
      try {
        return Long.valueOf(digits);
      } catch (NumberFormatException e) {
        return Double.valueOf(digits);  // fails only if somebody reads this field as an integer
      }
    }

    private int peek() {
      if (!window.hasRemaining() && rest.hasRemaining()) {
        decoder.decode(rest, window.clear(), true);
        window.flip();
      }
      return window.hasRemaining() ? window.get(window.position()) : END;
    }

    private char take() {
      if (peek() == END) throw malformed();
      at++;
      return window.get();
    }

    private char keep(char next) {
      spend(CHAR_BYTES);
      return next;
    }

    private void spend(int bytes) {
      bytesLeft -= bytes;
      if (bytesLeft < 0) throw new CoordException("internal", Outcome.UNKNOWN, Response.TOO_LARGE, null);
    }

    private boolean accept(char mark) {
      skipSpace();
      return peek() == mark && take() == mark;
    }

    private void expect(char mark) {
      if (!accept(mark)) throw malformed();
    }

    private void skipSpace() {
      while (peek() <= ' ' && " \t\r\n".indexOf(peek()) >= 0) take();
    }

    private CoordException malformed() {
      return Json.malformed("invalid JSON at character " + at);
    }
  }
}
