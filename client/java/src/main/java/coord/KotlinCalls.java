package coord;

import java.time.Duration;
import java.util.List;

/**
 * The calls of {@link Client} for Kotlin, which cannot infer a type parameter that stands only for an
 * exception. Only the client implements it.
 *
 * <p>Each method is the twin of a generic one. Kotlin chooses the twin, because it has no type parameter, or in
 * {@code withLock} because its lambda takes any {@link Hold}. Java chooses the generic one, because a
 * {@link Client.Work} is a subtype of {@link Block}. So no lambda is ambiguous.
 */
public interface KotlinCalls {
  /** For Kotlin. */
  default void lock(String name, Block<Hold> work) throws Exception {
    ((Client) this).lock(name, work::run);
  }

  /** For Kotlin. */
  default void lock(String name, LockOptions options, Block<Hold> work) throws Exception {
    ((Client) this).lock(name, options, work::run);
  }

  /** For Kotlin. */
  default void lock(List<String> names, Block<Hold> work) throws Exception {
    ((Client) this).lock(names, work::run);
  }

  /** For Kotlin. */
  default void lock(List<String> names, LockOptions options, Block<Hold> work) throws Exception {
    ((Client) this).lock(names, options, work::run);
  }

  /** For Kotlin. */
  default <T> T withLock(String name, ValueBlock<T> work) throws Exception {
    return ((Client) this).withLock(name, work::run);
  }

  /** For Kotlin. */
  default <T> T withLock(String name, LockOptions options, ValueBlock<T> work) throws Exception {
    return ((Client) this).withLock(name, options, work::run);
  }

  /** For Kotlin. */
  default <T> T withLock(List<String> names, LockOptions options, ValueBlock<T> work) throws Exception {
    return ((Client) this).withLock(names, options, work::run);
  }

  /** For Kotlin. */
  default boolean tryLock(String name, Block<Hold> work) throws Exception {
    return ((Client) this).tryLock(name, work::run);
  }

  /** For Kotlin. */
  default boolean tryLock(String name, LockOptions options, Block<Hold> work) throws Exception {
    return ((Client) this).tryLock(name, options, work::run);
  }

  /** For Kotlin. */
  default boolean tryLock(List<String> names, LockOptions options, Block<Hold> work) throws Exception {
    return ((Client) this).tryLock(names, options, work::run);
  }

  /** For Kotlin. */
  default void campaign(String name, String value, LockOptions options, Block<Hold> work) throws Exception {
    ((Client) this).campaign(name, value, options, work::run);
  }

  /** For Kotlin. */
  default void lead(String name, String value, Block<Hold> work) throws Exception {
    ((Client) this).lead(name, value, work::run);
  }

  /** For Kotlin. */
  default void lead(String name, String value, Lead options, Block<Hold> work) throws Exception {
    ((Client) this).lead(name, value, options, work::run);
  }

  /** For Kotlin. */
  default boolean runOnce(String name, Job job, Block<Job.Run> work) throws Exception {
    return ((Client) this).runOnce(name, job, work::run);
  }

  /** For Kotlin. */
  default void join(String group, String value, int shards, Block<Shard> work) throws Exception {
    ((Client) this).join(group, value, shards, work::run);
  }

  /** For Kotlin. */
  default void join(String group, String value, int shards, Join options, Block<Shard> work) throws Exception {
    ((Client) this).join(group, value, shards, options, work::run);
  }

  /** For Kotlin. */
  default void lease(Duration ttl, Block<Lease> work) throws Exception {
    ((Client) this).lease(ttl, work::run);
  }

  /**
   * A {@link Client.Work} that may throw anything.
   *
   * @param <H> what it holds
   */
  interface Block<H extends Hold> {
    /** Does the work. */
    void run(H hold) throws Exception;
  }

  /**
   * A {@link Client.ValueWork} that may throw anything.
   *
   * @param <T> what it returns
   */
  interface ValueBlock<T> {
    /** Does the work, and returns its value. */
    T run(Hold hold) throws Exception;
  }
}
