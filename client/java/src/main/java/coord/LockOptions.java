package coord;

import java.time.Duration;
import java.util.List;

/** The options of {@link Client#lock} and {@link Client#campaign}. */
public final class LockOptions extends Terms<LockOptions> {
  /** Creates the defaults: an exclusive lock, and a wait without a limit. */
  public LockOptions() {}

  /** Fails with {@code lockBusy} after this time. Zero tries once, and does not queue. */
  public LockOptions maxWait(Duration duration) {
    return withMaxWait(duration);
  }

  /** Takes the lock together with other shared holders. Not for an election. */
  public LockOptions shared() {
    return with("mode", "shared");
  }

  /** Lets the lock have so many permits, the same in all requests. Not for an election. */
  public LockOptions permits(int count) {
    return with("permits", count);
  }

  /** Takes so many of the permits, and not just one. */
  public LockOptions take(int count) {
    return with("take", count);
  }

  /** The locks are granted, released and broken together, so the first name then stands for all. */
  LockOptions withNames(List<String> names) {
    List<String> distinct = List.copyOf(names).stream().distinct().toList();
    if (distinct.isEmpty()) throw new IllegalArgumentException("a lock needs a name");
    return distinct.size() == 1 ? this : with("names", distinct);
  }
}
