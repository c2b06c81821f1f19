package coord;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.zip.CRC32;

/** A group's workers and the owners of its shards. It is a {@link View}, so it never waits, and may lag. */
public final class Group implements AutoCloseable {
  /**
   * The worker that holds a shard, even if the shard is wanted back.
   *
   * @param value what the worker has published, such as its address
   * @param shard the shard's number
   * @param token the fencing token of that grant
   */
  public record Owner(String value, int shard, long token) {}

  /**
   * A caller of {@link Client#join}, as others see it.
   *
   * @param session the id of its session
   * @param value what it has published
   * @param shards the numbers of its shards, ascending
   */
  public record Worker(String session, String value, List<Integer> shards) {}

  private final String prefix;
  private final View view;

  Group(Copy.Copies copies, String name) throws InterruptedException {
    prefix = prefixOf(name);
    view = copies.share(prefix);
  }

  /** {@return the number of the key's shard, which is the same in every client} */
  public static int shardOf(String key, int shards) {
    if (shards < 1) throw new IllegalArgumentException("the number of shards must be positive");
    var checksum = new CRC32();
    checksum.update(Keys.encode(key));
    return (int) (checksum.getValue() % shards);
  }

  /** {@return the owner of the key's shard} It is empty while that has none, or the group has no shards. */
  public Optional<Owner> ownerOf(String key) {
    Map<String, KeyValue> items = view.snapshot().items();
    int count = shardCount(items);
    if (count == 0) return Optional.empty();
    int shard = shardOf(key, count);
    // In a large change, a worker's key is deleted some revisions before those of its shards.
    KeyValue grant = items.get(prefix + "owner/" + shard);
    return Optional.ofNullable(grant == null ? null : items.get(prefix + "worker/" + grant.value()))
        .map(worker -> new Owner(worker.value(), shard, grant.createRevision()));
  }

  /** {@return the workers at one revision} */
  public List<Worker> workers() {
    return workersIn(view.snapshot());
  }

  /** Returns the workers at the first call, and then after each change of them, their shards or {@link #isCurrent}. */
  public List<Worker> next() throws InterruptedException {
    return workersIn(view.next().snapshot());
  }

  /** {@return false while it is cut off, like {@link View#isCurrent}} */
  public boolean isCurrent() {
    return view.isCurrent();
  }

  @Override
  public void close() {
    view.close();
  }

  /** Returns that of the keys which mirror the group. */
  static String prefixOf(String name) {
    if (name.isEmpty() || name.contains("/@")) {
      throw new CoordException("invalidArgument", "a group's name must not be empty or contain \"/@\"");
    }
    return "_coord/group/" + name + "/@";
  }

  private int shardCount(Map<String, KeyValue> items) {
    KeyValue count = items.get(prefix + "shards");
    return count == null ? 0 : Integer.parseInt(count.value());
  }

  private List<Worker> workersIn(View.Snapshot snapshot) {
    Map<String, List<Integer>> owned = new HashMap<>();
    for (int shard = 0, count = shardCount(snapshot.items()); shard < count; shard++) {
      KeyValue grant = snapshot.items().get(prefix + "owner/" + shard);
      if (grant != null) owned.computeIfAbsent(grant.value(), session -> new ArrayList<>()).add(shard);
    }
    String start = prefix + "worker/";
    return snapshot.items().values().stream().filter(each -> each.key().startsWith(start)).map(each -> {
      String session = each.key().substring(start.length());
      return new Worker(session, each.value(), List.copyOf(owned.getOrDefault(session, List.of())));
    }).toList();
  }
}
