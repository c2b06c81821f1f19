package coord;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;

/**
 * A lock or a leadership, while its work runs. Any thread may use it.
 *
 * <p>The client stops the work at a loss, at a job's time limit, when it is closed, and when it
 * stops an enclosing hold's work. It then sets {@link #isStopped}, interrupts the work's thread, and
 * runs the callbacks of {@link #onStop}. After a loss it repeats the interrupt every second.
 */
public class Hold {
  /** Removes a callback when it is closed. */
  public interface Registration extends AutoCloseable {
    @Override
    void close();
  }

  private static final long INTERRUPT_INTERVAL = 1000;
  private static final long FIRST_WARNING = 5000;
  private static final long WARNING_INTERVAL = 60_000;

  final Keeper keeper;
  final Claim.Kind kind;
  /** False for a shared lock and for permits, which imply no guard. */
  final boolean exclusive;
  /** The revision at which it was last seen held. */
  volatile long confirmed;
  volatile long stopAt = Clock.NEVER;
  private final String name;
  private final long token;
  private final Session session;
  private final Threads threads;
  private final Nesting nesting = Nesting.current();
  /** The callbacks that are due, until a thread could be started for them. */
  private final Queue<Runnable> unstarted = new ConcurrentLinkedQueue<>();
  private final Semaphore callbacksDone = new Semaphore(0);
  private volatile long interruptAt = Clock.NEVER;
  private volatile long warnAt = Clock.NEVER;
  /** Guards the rest. It is not the public monitor, which the application could keep. */
  private final List<AutoCloseable> callbacks = new ArrayList<>();
  private int callbacksDue;
  private boolean lost;
  private volatile CoordException stop;
  private volatile boolean stoppedFromOutside;
  private volatile boolean ended;

  /** Called on the work's thread. */
  Hold(Claim claim, Json grant) {
    keeper = claim.keeper;
    kind = claim.kind;
    exclusive = claim.terms.isExclusive();
    name = claim.name;
    session = claim.session;
    threads = keeper.cluster.threads;
    token = grant.number("token");
    confirmed = token;
  }

  /** {@return the name of the lock, election or job} */
  public String name() {
    return name;
  }

  /** {@return the fencing token, which grows with each grant} */
  public long token() {
    return token;
  }

  /** {@return the guard as text, for another process that writes for this holder} */
  public String guard() {
    return (kind == Claim.Kind.ELECTION ? "election:" : "lock:") + name + ":" + token;
  }

  /** {@return whether it is still held, by the clock, so also just after a pause} */
  public boolean isHeld() {
    return session.loss() == null && !ended;
  }

  /**
   * {@return whether the work must end, or has ended} Unlike the thread's interrupt, it stays set.
   * Once it is true the interrupt has arrived, so the work can clear that and save its progress.
   */
  public boolean isStopped() {
    noticeLoss();
    if (stop == null && !stoppedFromOutside) return ended;
    nesting.raiseOnce(this);
    return true;
  }

  /**
   * Registers a callback that ends what an interrupt cannot, such as {@code statement::cancel}.
   *
   * <p>It runs on a thread of its own, and the call waits for it before it releases the lock. If
   * the work has been stopped already, it runs here and now. What it throws is logged.
   */
  public Registration onStop(AutoCloseable callback) {
    Objects.requireNonNull(callback);
    synchronized (callbacks) {
      if (stop == null && !stoppedFromOutside) {
        callbacks.add(callback);
        return () -> {
          synchronized (callbacks) {
            callbacks.remove(callback);
          }
        };
      }
    }
    invoke(callback);
    return () -> {};
  }

  /** Returns why the work was stopped for this hold itself, or null. */
  CoordException stopped() {
    return stop;
  }

  boolean isStoppedFromOutside() {
    return stoppedFromOutside;
  }

  void begin() {
    nesting.enter(this);
    session.hold(this);
  }

  /** Work that is winding down after an earlier stop is interrupted once more. */
  void lose(CoordException cause) {
    boolean first;
    synchronized (callbacks) {
      if (ended || lost) return;
      lost = true;
      first = noteStop(cause);
    }
    interruptAt = Clock.now() + INTERRUPT_INTERVAL;
    interrupt(first ? () -> nesting.raiseOnce(this) : () -> nesting.raise(this));
    startCallbacks();
    threads.warn("lost \"" + name + "\": " + cause.getMessage(), null);
  }

  /** Interrupts only once, so that the work can save its progress. */
  void stop(CoordException cause) {
    if (!noteStop(cause)) return;
    interrupt(() -> nesting.raiseOnce(this));
    startCallbacks();
  }

  /** Passes on the stop of an enclosing hold, which raises the interrupt. */
  void stopFromOutside() {
    synchronized (callbacks) {
      if (ended) return;
      stoppedFromOutside = true;
      queueCallbacks();
    }
    startCallbacks();
  }

  /** Pursues work that goes on after its stop. The keeper calls it at each tick. */
  void remind(long now) {
    startCallbacks();
    if (now >= interruptAt) {
      interruptAt = Clock.NEVER;  // an interrupt that blocks must not cost a thread each second
      interrupt(() -> {
        nesting.repeat(this);
        interruptAt = Clock.now() + INTERRUPT_INTERVAL;
      });
    }
    if (now >= warnAt && !ended) {
      warnAt = now + WARNING_INTERVAL;
      threads.warn("the work of \"" + name + "\" goes on after its stop (" + stop.getMessage()
          + "): it must end when isStopped() is true", null);
    }
  }

  /** No interrupt and no callback follows. Returns whether the work was interrupted for this hold. */
  boolean end() {
    noticeLoss();
    int due;
    synchronized (callbacks) {
      ended = true;
      due = callbacksDue;
      callbacks.clear();
    }
    boolean interrupted = nesting.exit(this);
    startCallbacks();  // the keeper of a closed client no longer does
    callbacksDone.acquireUninterruptibly(due);
    session.hold(null);
    return interrupted;
  }

  /** The thread that has noticed the loss first may not have stopped the work yet. */
  private void noticeLoss() {
    CoordException loss = session.loss();
    if (loss != null) lose(loss);
  }

  /** Returns whether this is the first stop. */
  private boolean noteStop(CoordException cause) {
    synchronized (callbacks) {
      if (ended || stop != null) return false;
      stop = cause;
      warnAt = Clock.now() + FIRST_WARNING;
      queueCallbacks();
      return true;
    }
  }

  /** Without a thread for it, the caller raises the interrupt, because it must not be late. */
  private void interrupt(Runnable raise) {
    try {
      threads.run(raise);
    } catch (OutOfMemoryError e) {
      raise.run();
    }
  }

  private void queueCallbacks() {
    for (AutoCloseable each : callbacks) {
      unstarted.add(() -> {
        try {
          invoke(each);
        } finally {
          callbacksDone.release();
        }
      });
    }
    callbacksDue += callbacks.size();
    callbacks.clear();
  }

  private void startCallbacks() {
    for (Runnable next = unstarted.poll(); next != null; next = unstarted.poll()) {
      try {
        threads.run(next);
      } catch (OutOfMemoryError e) {
        unstarted.add(next);  // for the next tick, because the caller may be the keeper
        return;
      }
    }
  }

  private void invoke(AutoCloseable callback) {
    try {
      callback.close();
    } catch (Exception e) {
      threads.warn("a callback of \"" + name + "\" failed", e);
    }
  }
}
