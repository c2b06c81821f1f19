package coord;

import java.util.ArrayList;
import java.util.List;
import java.util.NavigableMap;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicLong;

/**
 * A local copy of the keys with a prefix, which the client keeps up to date through outages.
 *
 * <p>Any thread may read it, and a read sends no request. It always lags the cluster, but has one
 * whole revision, which never decreases. Once the view or its client is closed, reads fail with
 * {@code cancelled}. After an error that waiting cannot mend, they fail with that error.
 */
public final class View implements AutoCloseable {
  /**
   * All keys of a view at one revision. It never changes.
   *
   * @param revision the revision up to which it has all changes
   * @param items the keys by their whole names; each call for a descending view or a navigable key set copies them
   */
  public record Snapshot(long revision, NavigableMap<String, KeyValue> items) {}

  /**
   * The difference between two snapshots, in the order of the keys.
   *
   * @param snapshot the later one
   * @param changed the keys that are new or were written
   * @param deleted the keys that are gone, as the earlier snapshot had them
   * @param current whether the view was current then
   */
  public record Update(Snapshot snapshot, List<KeyValue> changed, List<KeyValue> deleted, boolean current) {}

  private final Copy copy;
  /** The count of the copy's open views, or null once this one is closed. */
  private volatile AtomicLong open;
  /** What next has last returned, or null. It is under the copy's monitor. */
  private Copy.State reported;

  View(Copy copy, AtomicLong open) {
    this.copy = copy;
    this.open = open;
  }

  /** {@return the key with this whole name, if the copy has it} */
  public Optional<KeyValue> get(String key) {
    return Optional.ofNullable(snapshot().items.get(key));
  }

  /** {@return all keys} Unlike several calls of {@link #get}, it shows one revision. */
  public Snapshot snapshot() {
    return state().snapshot();
  }

  /**
   * {@return false from when the view notices that it is cut off, until it has caught up} Meanwhile
   * reads return the old copy. Noticing takes up to 2 s more than the client's timeout.
   */
  public boolean isCurrent() {
    return open != null && copy.isCurrent();
  }

  /**
   * Returns all keys at the first call, and then waits until keys or {@link #isCurrent} have changed.
   * The changes in between are merged. Each update goes to one caller.
   */
  public Update next() throws InterruptedException {
    while (true) {
      Copy.State before;
      Copy.State now;
      synchronized (copy) {
        while (isReported(now = state())) copy.wait();
        before = reported;
        reported = now;
      }
      var changed = new ArrayList<KeyValue>();
      var deleted = new ArrayList<KeyValue>();
      Tree old = before == null ? Tree.EMPTY : (Tree) before.snapshot().items;
      ((Tree) now.snapshot().items).compare(old, changed, deleted);
      if (before == null || before.current() != now.current() || !changed.isEmpty() || !deleted.isEmpty()) {
        return new Update(now.snapshot(), List.copyOf(changed), List.copyOf(deleted), now.current());
      }
    }
  }

  /** Ends the view, and a call that waits in {@link #next}. */
  @Override
  public void close() {
    synchronized (copy) {
      if (open != null) copy.detach(open);
      open = null;
    }
  }

  private Copy.State state() {
    if (open == null) throw new CoordException("cancelled", "the view is closed");
    return copy.state();
  }

  /** Snapshots share their map while no key changes. */
  private boolean isReported(Copy.State state) {
    return reported != null && reported.current() == state.current()
        && reported.snapshot().items == state.snapshot().items;
  }
}
