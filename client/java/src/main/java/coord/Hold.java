package coord;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Semaphore;

/**
 * A lock, a leadership, a shard or a lease, while its work runs. Any thread may use it.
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
  final Terms<?> terms;
  /** The enclosing hold of the same client, or null. */
  final Hold outer;
  /** The revision at which it was last seen held. */
  volatile long confirmed;
  volatile long stopAt = Clock.NEVER;
  private final String name;
  private final long token;
  private final Session session;
  private final Threads threads;
  private final Nesting nesting = Nesting.current();
  private final Semaphore callbacksDone = new Semaphore(0);
  private volatile long interruptAt = Clock.NEVER;
  private volatile long warnAt = Clock.NEVER;
  /** Guards the rest. It is not the public monitor, which the application could keep. */
  private final List<AutoCloseable> callbacks = new ArrayList<>();
  private int callbacksStarted;
  private volatile CoordException stop;
  private volatile boolean stoppedFromOutside;
  private volatile boolean ended;

  /** Called on the work's thread. */
  Hold(Claim claim, Json grant) {
    this(claim, grant.number("token"), null);
  }

  /** A shard's thread has no enclosing hold of its own, so it takes that of its worker. */
  Hold(Claim claim, long token, Hold ofWorker) {
    keeper = claim.keeper;
    kind = claim.kind;
    terms = claim.terms;
    outer = ofWorker != null ? ofWorker : nesting.innermost(keeper);
    name = claim.name;
    session = claim.session;
    threads = keeper.cluster.threads;
    this.token = token;
    confirmed = token;
  }

  /** {@return the name of the lock, election or job} Of several names, it is the first. */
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

  /**
   * {@return whether it is still held, by the clock, so also just after a pause} It is also false
   * after the loss of an enclosing hold of the same client.
   */
  public boolean isHeld() {
    return loss() == null && !ended && (outer == null || outer.isHeld());
  }

  /**
   * {@return whether the work must end, or has ended} Unlike the thread's interrupt, it stays set.
   * Once it is true the interrupt has arrived, so the work can clear that and save its progress.
   */
  public boolean isStopped() {
    noticeLoss();
    if (!hasStop()) return ended;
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
      if (!hasStop()) {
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

  /** Returns null unless this hold itself is lost. */
  CoordException loss() {
    return session.loss();
  }

  /** Sets the hold that the keeper and the renewals of the session look after. */
  void attach(Hold held) {
    session.hold(held);
  }

  /** Names it in the log. */
  String describe() {
    return "\"" + name + "\"";
  }

  void begin() {
    nesting.enter(this);
    attach(this);
  }

  /** Work that is winding down after an earlier stop is interrupted once more. */
  void lose(CoordException cause) {
    if (ended) return;
    stop(cause);
    if (stop != cause) start(() -> nesting.raise(this));
    interruptAt = Clock.now() + INTERRUPT_INTERVAL;
    threads.warn("lost " + describe() + ": " + cause.getMessage(), null);
  }

  /** Interrupts only once, so that the work can save its progress. Never blocks while threads can be started. */
  void stop(CoordException cause) {
    synchronized (callbacks) {
      if (ended || stop != null) return;
      stop = cause;
    }
    warnAt = Clock.now() + FIRST_WARNING;
    start(() -> nesting.raiseOnce(this));
    startCallbacks();
  }

  /** Passes on the stop of an enclosing hold, which raises the interrupt. */
  void stopFromOutside() {
    stoppedFromOutside = true;
    startCallbacks();
  }

  /** Pursues work that goes on after its stop. The keeper calls it at each tick. */
  void remind(long now) {
    if (now >= interruptAt && !nesting.writing) {  // the write may be the report of this very loss
      interruptAt = Clock.NEVER;  // an interrupt that blocks must not cost a thread each second
      start(() -> {
        nesting.raise(this);
        interruptAt = Clock.now() + INTERRUPT_INTERVAL;
      });
    }
    if (now >= warnAt && !ended) {
      warnAt = now + WARNING_INTERVAL;
      threads.warn("the work of " + describe() + " goes on after its stop (" + stop.getMessage()
          + "): it must end when isStopped() is true", null);
    }
  }

  /** No interrupt and no callback follows. Returns whether the work was interrupted for this hold. */
  boolean end() {
    noticeLoss();
    if (hasStop()) startCallbacks();  // the work may have noticed the stop first
    int started;
    synchronized (callbacks) {
      ended = true;
      started = callbacksStarted;
      callbacks.clear();
    }
    boolean interrupted = nesting.exit(this);
    callbacksDone.acquireUninterruptibly(started);
    attach(null);
    return interrupted;
  }

  private boolean hasStop() {
    return stop != null || stoppedFromOutside;
  }

  /** The thread that has noticed the loss first may not have stopped the work yet. */
  private void noticeLoss() {
    CoordException loss = loss();
    if (loss != null) stop(loss);
  }

  private void startCallbacks() {
    List<AutoCloseable> due;
    synchronized (callbacks) {
      due = List.copyOf(callbacks);
      callbacks.clear();
      callbacksStarted += due.size();
    }
    due.forEach(callback -> start(() -> {
      try {
        invoke(callback);
      } finally {
        callbacksDone.release();
      }
    }));
  }

  void start(Runnable task) {
    try {
      threads.run(task);
    } catch (OutOfMemoryError e) {
      task.run();
    }
  }

  private void invoke(AutoCloseable callback) {
    try {
      callback.close();
    } catch (Exception e) {
      threads.warn("a callback of " + describe() + " failed", e);
    }
  }
}
