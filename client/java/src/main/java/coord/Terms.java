package coord;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The options that locks, leaderships and jobs share. They are immutable: each method returns a copy.
 *
 * @param <T> the kind of options
 */
public abstract class Terms<T extends Terms<T>> implements Cloneable {
  /** Those of the request for the lock. */
  Map<String, Object> arguments = Map.of();
  /** 0 means the client's default. */
  long ttl;
  long maxWait = Clock.NEVER;
  boolean unguarded;

  Terms() {}

  /** Sets the session's TTL, after which a dead holder's lock passes on. It is at least 1 s. */
  public T ttl(Duration duration) {
    T copy = copy();
    copy.ttl = ttlMillis(duration);
    return copy;
  }

  /** Admits no next holder for so long after an expiry or a break. It is at most an hour. */
  public T delay(Duration duration) {
    return with("delay", duration.isZero() ? null : Clock.millis(duration) + "ms");
  }

  /** Keeps this hold from guarding the writes of its work by default. An enclosing hold still does. */
  public T unguarded() {
    T copy = copy();
    copy.unguarded = true;
    return copy;
  }

  boolean impliesGuard() {
    return !unguarded && !arguments.containsKey("mode") && count("permits") == 1;
  }

  /** Returns the names that a claim of this name takes. */
  @SuppressWarnings("unchecked")
  List<String> names(String first) {
    return (List<String>) arguments.getOrDefault("names", List.of(first));
  }

  int count(String argument) {
    return (int) arguments.getOrDefault(argument, 1);
  }

  static long ttlMillis(Duration duration) {
    long millis = Clock.millis(duration);
    if (millis < 1000) throw new IllegalArgumentException("a TTL must be at least 1 s");
    return millis;
  }

  T withMaxWait(Duration duration) {
    T copy = copy();
    copy.maxWait = Clock.millis(duration);
    return copy;
  }

  /** Null removes the argument. */
  T with(String name, Object value) {
    T copy = copy();
    copy.arguments = new HashMap<>(arguments);
    copy.arguments.compute(name, (key, old) -> value);
    return copy;
  }

  @SuppressWarnings("unchecked")
  T copy() {
    try {
      return (T) clone();
    } catch (CloneNotSupportedException e) {
      throw new AssertionError(e);
    }
  }
}
