package coord;

import coord.View.Snapshot;
import java.lang.ref.WeakReference;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;

/**
 * The local copy of a prefix, and the thread that follows the cluster for it.
 *
 * <p>A client's views of one prefix share a copy, which ends when they are closed or collected. So a
 * program that opens a view for each request, and closes none, needs one thread and one connection.
 */
final class Copy {
  /** Short, because only the end of a poll reveals a member that hangs. */
  private static final long POLL = 2000;
  /** A collection of all its views must not end a copy that is in use. */
  private static final long LINGER = 60_000;

  /** One value, so that both change together. */
  record State(Snapshot snapshot, boolean current) {}

  private final Copies owner;
  private final String prefix;
  // These two are under the monitor, which also signals each change.
  /** Only the open views keep their count alive. A weak reference to each would cost long collections. */
  private WeakReference<AtomicLong> views = new WeakReference<>(null);
  private long keepUntil = Clock.now() + LINGER;
  private volatile boolean ended;
  private volatile State state;
  private volatile CoordException failure;

  private Copy(Copies owner, String prefix, Snapshot first) {
    this.owner = owner;
    this.prefix = prefix;
    state = new State(first, true);
  }

  /** Throws the error that has ended the copy. */
  State state() {
    if (owner.keeper.cluster.isClosed()) throw CoordException.closed();
    if (failure != null) throw failure.with(failure.outcome());
    return state;
  }

  boolean isCurrent() {
    return state.current && !ended && !owner.keeper.cluster.isClosed();
  }

  synchronized void detach(AtomicLong count) {
    count.decrementAndGet();
    keepUntil = Clock.now() + POLL;  // its connection lasts that long anyway
    notifyAll();
  }

  /** Returns null if the copy has ended. */
  private synchronized View attach() {
    if (hasEnded()) return null;
    AtomicLong count = views.get();
    if (count == null) {
      count = new AtomicLong();
      views = new WeakReference<>(count);
    }
    count.incrementAndGet();
    keepUntil = Clock.now() + LINGER;
    return new View(this, count);
  }

  private synchronized boolean hasEnded() {
    AtomicLong count = views.get();
    ended |= (count == null || count.get() == 0) && Clock.now() >= keepUntil;
    return ended;
  }

  /** A new view's listing can overtake the thread, and the revision must never decrease. */
  private synchronized void show(Snapshot snapshot, boolean current) {
    state = new State(snapshot.revision() > state.snapshot.revision() ? snapshot : state.snapshot, current);
    notifyAll();
  }

  private void run() {
    CoordException cause = CoordException.closed();
    try {
      follow();
    } catch (CoordException e) {
      cause = e;
    } catch (InterruptedException | RuntimeException | Error e) {
      cause = new CoordException("internal", CoordException.Outcome.NOT_APPLIED, e.toString(), e);
    } finally {
      end(cause);
    }
  }

  private synchronized void end(CoordException cause) {
    if (!ended && !owner.keeper.cluster.isClosed()) {
      failure = cause;
      owner.keeper.cluster.threads.warn("the view of \"" + prefix + "\" has ended", cause);
    }
    ended = true;
    owner.byPrefix.remove(prefix, this);
    notifyAll();
  }

  private void follow() throws InterruptedException {
    boolean compacted = false;
    while (!hasEnded()) {
      try {
        if (compacted) {
          show(owner.list(prefix), true);
        } else if (state.current) {
          show(advance(state.snapshot, POLL), true);
        } else {
          catchUp();
        }
        compacted = false;
      } catch (CoordException e) {
        show(state.snapshot, false);
        compacted |= e.is("compacted");
        owner.outlast(e, prefix, true);
      }
    }
  }

  /** A poll does not show where the history ends, and its member may lag. */
  private void catchUp() throws InterruptedException {
    Request probe = Store.request("GET", Keys.prefix(prefix)).with("limit", 1).with("keys_only", true);
    long present = owner.store.read(probe).revision();
    while (state.snapshot.revision() < present) show(advance(state.snapshot, Session.Timers.retryPause()), false);
    show(state.snapshot, true);
  }

  private Snapshot advance(Snapshot from, long wait) throws InterruptedException {
    var watch = new Watch(owner.keeper, Keys.prefix(prefix), from.revision());
    var events = watch.poll(wait, wait + owner.keeper.cluster.timeout, this::hasEnded);
    Tree items = (Tree) from.items();
    for (Watch.Event each : events) items = items.with(each.item().key(), each.deleted() ? null : each.item());
    return new Snapshot(watch.revision(), items);
  }

  /** The copies of one client. */
  static final class Copies {
    private final Keeper keeper;
    private final Store store;
    private final Map<String, Copy> byPrefix = new ConcurrentHashMap<>();

    Copies(Keeper keeper, Store store) {
      this.keeper = keeper;
      this.store = store;
    }

    /** Returns a view of the prefix's copy as it is, or else opens one. */
    View share(String prefix) throws InterruptedException {
      Copy copy = byPrefix.get(prefix);
      View view = copy == null ? null : copy.attach();
      return view != null ? view : open(prefix);
    }

    /** Returns a view that has all earlier writes. It waits through any outage. */
    View open(String prefix) throws InterruptedException {
      while (true) {
        try {
          return attach(prefix, list(prefix));
        } catch (CoordException e) {
          if (Thread.interrupted()) throw new InterruptedException();
          outlast(e, prefix, false);
        }
      }
    }

    private synchronized View attach(String prefix, Snapshot listed) {
      Copy copy = byPrefix.get(prefix);
      View view = copy == null ? null : copy.attach();
      if (view != null) {
        copy.show(listed, true);
        return view;
      }
      copy = new Copy(this, prefix, listed);
      view = copy.attach();
      keeper.cluster.threads.create("view", copy::run).start();
      byPrefix.put(prefix, copy);
      return view;
    }

    private Snapshot list(String prefix) {
      Client.Listing listing = store.list(Keys.prefix(prefix));
      Tree items = Tree.EMPTY;
      for (KeyValue each : listing.items()) items = items.with(each.key(), each.withoutRemaining());
      return new Snapshot(listing.revision(), items);
    }

    private void outlast(CoordException error, String prefix, boolean proven) throws InterruptedException {
      if (!error.is("compacted") && !error.isTemporary(proven)) throw error;
      keeper.pauseAfter(error, "the view of \"" + prefix + "\"", Session.Timers.retryPause());
    }
  }
}
