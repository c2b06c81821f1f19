package coord;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;

/**
 * An option of a put, a compare-and-swap or an increment.
 *
 * <p>Without a TTL, a lease or {@link #keepLease}, the key never expires. Only {@link Client#increment} keeps
 * an existing key's expiry by itself.
 */
public final class Put {
  private final String name;
  private final Object value;

  private Put(String name, Object value) {
    this.name = name;
    this.value = Objects.requireNonNull(value);
  }

  /**
   * Applies the write only while the lock is held. Otherwise it fails with {@code staleToken}.
   * It replaces the guard that an enclosing hold implies.
   */
  public static Put guard(Hold held) {
    return guard(held.guard());
  }

  /** Likewise, with the text of {@link Hold#guard} from another process. */
  public static Put guard(String text) {
    if (text.isEmpty()) throw new IllegalArgumentException("the guard is empty");
    return new Put("guard", text);
  }

  /** Writes without the guard that an enclosing hold implies, so also after its loss. */
  public static Put unguarded() {
    return new Put("guard", Nesting.UNGUARDED);
  }

  /** Deletes the key after this time. An increment gives the TTL only to a new key. */
  public static Put ttl(Duration ttl) {
    return new Put("ttl", Clock.millis(ttl) + "ms");
  }

  /** Deletes the key when the lease ends. */
  public static Put lease(Lease lease) {
    return new Put("lease", lease.id());
  }

  /** Keeps the key's lease or TTL. A missing key fails with {@code keyNotFound}. */
  public static Put keepLease() {
    return new Put("keep_lease", true);
  }

  static Map<String, Object> arguments(Put... options) {
    var all = new HashMap<String, Object>();
    for (Put each : options) {
      if (all.put(each.name, each.value) != null) {
        throw new IllegalArgumentException("a write takes only one " + each.name);
      }
    }
    return all;
  }
}
