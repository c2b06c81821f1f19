package coord;

import java.util.Map;

/**
 * One key, or a range of keys in the order of their bytes in UTF-8.
 *
 * <p>A delete refuses an empty prefix or start with {@code invalidArgument}, because it may come
 * from an unset variable. Use {@link #all} or {@link #before} instead.
 */
public final class Keys {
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

  Map<String, Object> toDelete() {
    if (deletion != null) return deletion;
    throw new CoordException("invalidArgument",
        "the prefix or a bound is empty: to delete from the first key, use Keys.all or Keys.before");
  }
}
