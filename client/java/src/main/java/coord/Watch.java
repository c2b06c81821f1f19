package coord;

import java.util.List;
import java.util.function.BooleanSupplier;

/**
 * The changes of some keys, each once and in order. It is for one thread at a time.
 *
 * <p>It polls only while a call waits, so it needs no closing, and a slow reader costs no memory.
 * It waits through outages. If the history that it needs is gone, it fails with {@code compacted}.
 */
public final class Watch {
  private static final long POLL = 3000;

  /**
   * A change of one key.
   *
   * @param deleted whether the key was deleted, and not put
   * @param item the key, whose {@code modRevision} is the revision of this change
   */
  public record Event(boolean deleted, KeyValue item) {}

  private final Keeper keeper;
  private final Keys keys;
  private long revision;
  private boolean proven;

  Watch(Keeper keeper, Keys keys, long after) {
    this.keeper = keeper;
    this.keys = keys;
    revision = after;
  }

  /** Waits for changes, and returns the events of one or more whole revisions. */
  public List<Event> next() throws InterruptedException {
    while (true) {
      try {
        List<Event> events = poll(POLL, 2 * POLL + keeper.cluster.timeout, keeper::isClosing);
        proven = true;
        if (!events.isEmpty()) return events;
      } catch (CoordException e) {
        if (!e.isTemporary(proven)) throw e;
        keeper.pauseAfter(e, "a watch", Session.Timers.retryPause());
      }
    }
  }

  /** {@return the revision up to which all changes were returned} */
  public long revision() {
    return revision;
  }

  /** Makes one call, which ends without events after the wait. The limit includes the wait. */
  List<Event> poll(long wait, long limit, BooleanSupplier closing) throws InterruptedException {
    Request request = Store.request("GET", keys).with("after", revision).waiting(wait);
    Json reply = new Call(keeper.cluster, null, request).run(Clock.now() + limit, closing).json();
    List<Event> events = reply.objects("events").stream()
        .map(each -> new Event(each.text("type").equals("delete"), new KeyValue(each))).toList();
    revision = Math.max(revision, reply.number("revision"));  // the next member may lag
    return events;
  }
}
