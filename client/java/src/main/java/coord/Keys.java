package coord;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CharsetDecoder;
import java.util.Map;

/**
 * One key, or a range of keys in the order of their bytes in UTF-8.
 *
 * <p>A delete refuses an empty prefix or start with {@code invalidArgument}, because it may come
 * from an unset variable. Use {@link #all} or {@link #before} instead.
 *
 * <p>In any key's string, a byte that is not UTF-8 is the lone surrogate U+DC00 plus that byte.
 * So each key that the client returns names the same bytes in a request.
 */
public final class Keys {
  private static final int ESCAPE = 0xDC00;

  final Map<String, Object> arguments;
  /** The arguments of a delete, or null if it is refused. */
  private final Map<String, Object> deletion;

  private Keys(Map<String, Object> arguments, Map<String, Object> deletion) {
    this.arguments = arguments;
    this.deletion = deletion;
  }

  /** Selects one key. */
  public static Keys of(String key) {
    Map<String, Object> arguments = Map.of("key", key);
    return new Keys(arguments, arguments);
  }

  /** Selects the keys that start with the prefix. */
  public static Keys prefix(String prefix) {
    Map<String, Object> arguments = Map.of("key", prefix, "prefix", true);
    return new Keys(arguments, prefix.isEmpty() ? null : arguments);
  }

  /** Selects the keys from the first up to, but without, the second. */
  public static Keys range(String from, String end) {
    Map<String, Object> arguments = Map.of("key", from, "end", end);
    return new Keys(arguments, from.isEmpty() ? null : arguments);
  }

  /** Selects every key before this one. */
  public static Keys before(String end) {
    Map<String, Object> arguments = range("", end).arguments;
    return new Keys(arguments, end.isEmpty() ? null : arguments);
  }

  /** Selects every key. */
  public static Keys all() {
    return new Keys(prefix("").arguments, Map.of("key", "", "prefix", true, "all", true));
  }

  static String decode(byte[] key) {
    CharsetDecoder decoder = UTF_8.newDecoder();
    ByteBuffer rest = ByteBuffer.wrap(key);
    CharBuffer text = CharBuffer.allocate(key.length);
    while (decoder.decode(rest, text, true).isError()) text.put((char) (ESCAPE + Byte.toUnsignedInt(rest.get())));
    return text.flip().toString();
  }

  static byte[] encode(String key) {
    var bytes = new ByteArrayOutputStream();
    key.codePoints().forEach(each -> bytes.writeBytes(each >= ESCAPE + 0x80 && each <= ESCAPE + 0xFF
        ? new byte[] {(byte) each} : Character.toString(each).getBytes(UTF_8)));
    return bytes.toByteArray();
  }

  /** Returns a request's argument as it is, or as bytes if it is a key from decode that is not UTF-8. */
  static Object toWire(Object name, Object value) {
    if (!(value instanceof String key) || !name.equals("key") && !name.equals("end") || Request.isWellFormed(key)) {
      return value;
    }
    byte[] bytes = encode(key);
    return decode(bytes).equals(key) ? bytes : key;  // which the request refuses
  }

  Map<String, Object> toDelete() {
    if (deletion != null) return deletion;
    throw new CoordException("invalidArgument",
        "the prefix or a bound is empty: to delete from the first key, use Keys.all or Keys.before");
  }
}
