package coord;

import java.time.Duration;

/**
 * The options of {@link Client#get} and {@link Client#list}. They are immutable: each method returns
 * a copy. A read has one consistency, so the last choice counts.
 */
public final class Read {
  /** Null means linearizable. */
  final String consistency;
  final int limit;

  /** Creates the defaults: a linearizable read of all the keys. */
  public Read() {
    this(null, Integer.MAX_VALUE);
  }

  private Read(String consistency, int limit) {
    this.consistency = consistency;
    this.limit = limit;
  }

  /** Returns at most so many keys, the first ones. */
  public Read limit(int count) {
    if (count < 1) throw new IllegalArgumentException("a limit must be positive");
    return new Read(consistency, count);
  }

  /** Reads what one member has, however old. It needs no quorum. */
  public Read local() {
    return new Read("local", limit);
  }

  /** Sees every write that was acknowledged more than this time ago. */
  public Read maxStaleness(Duration age) {
    return new Read("max-staleness:" + Clock.millis(age) + "ms", limit);
  }

  /** Sees this revision or a later one, such as that of the program's own write. */
  public Read atLeast(long revision) {
    return new Read("at-least:" + revision, limit);
  }
}
