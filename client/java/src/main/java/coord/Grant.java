package coord;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** One grant of a shard to a worker. Its thread runs the work, again after each failure. */
final class Grant implements Runnable {
  /** A reason has up to 256 bytes, and a character that is cut in two becomes one of three bytes. */
  private static final int REASON_BYTES_MAX = 253;

  /** What the group shows about the shard. The count makes each failure a change, which is sent. */
  record Mark(String kind, String reason, int failures) {
    static final Mark NONE = new Mark("none", "", 0);
    static final Mark HUNG = new Mark("hung", "the work of its last grant has not ended", 0);
  }

  final int number;
  final long token;
  final long grantedAt = Clock.now();
  volatile CoordException loss;
  /** Whether its thread has finished with the work and the handler. */
  volatile boolean done;
  // Only the worker's own thread uses these two.
  boolean started;
  boolean released;
  /** What the cluster has, or null if that is unknown. Only the sender of marks uses it. */
  Mark shown = Mark.NONE;
  private final Worker worker;
  private final Join.Loop loop;
  private final Retries retries;
  private final CountDownLatch stopping = new CountDownLatch(1);
  private volatile CoordException stop;
  private volatile Shard shard;
  private volatile Mark mark = Mark.NONE;
  private volatile long markUntil;
  private int failures;

  Grant(Worker worker, Join.Loop loop, int number, long token) {
    this.worker = worker;
    this.loop = loop;
    this.number = number;
    this.token = token;
    retries = new Retries(loop.options.onError != null);
  }

  @Override
  public void run() {
    try {
      worker.keeper.shardThreads.put(Thread.currentThread(), worker.claim.thread);
      while (!isStopped()) {
        Exception failure = work();
        if (failure == null) return;
        if (loop.options.onError == null) throw failure;
        report(failure);
      }
    } catch (Throwable e) {
      loop.fail(e, "the work of shard " + number);
    } finally {
      worker.keeper.shardThreads.remove(Thread.currentThread());
      done = true;
      worker.wake();
    }
  }

  boolean isStopped() {
    return stop != null;
  }

  void stop(CoordException cause) {
    if (stop != null) return;
    stop = cause;
    stopping.countDown();
    if (shard != null) shard.stop(cause);
  }

  void lose(CoordException cause) {
    if (loss != null) return;
    loss = cause;
    if (shard != null) shard.lose(cause);
    stop(cause);
  }

  void remind(long now) {
    if (shard != null && !done) shard.remind(now);
  }

  Mark mark() {
    return Clock.now() < markUntil ? mark : Mark.NONE;
  }

  void mark(Mark shownFromNow) {
    mark = shownFromNow;
    markUntil = Clock.NEVER;
  }

  /** Runs the work once, and returns its failure unless that follows from a stop or a break. */
  private Exception work() {
    var held = new Shard(worker, this);
    Exception failure = null;
    shard = held;  // before the check, so that a stop either finds the shard or prevents the work
    held.begin();
    try {
      if (!isStopped() && held.isHeld()) retries.run(held, loop.work, worker.ttl);
    } catch (Exception e) {
      failure = e;
    } finally {
      held.end();
      Thread.interrupted();
    }
    if (failure == null) return null;
    boolean signalled = isStopped() || worker.keeper.isClosing() || !worker.isHeld();
    if (!signalled && !worker.wasBroken(this)) return failure;
    boolean byInterrupt = failure instanceof InterruptedException || failure.getCause() instanceof InterruptedException;
    if (!byInterrupt) {
      worker.keeper.cluster.threads.warn("the work of " + held.describe() + " has failed at its end", failure);
    }
    return null;
  }

  /** The mark has no end while the handler runs, so that a blocked handler does not hide it. */
  private void report(Exception failure) throws InterruptedException {
    byte[] text = failure.toString().getBytes(UTF_8);
    mark(new Mark("failing", new String(text, 0, Math.min(text.length, REASON_BYTES_MAX), UTF_8), ++failures));
    loop.options.onError.accept(shard, failure);
    Thread.interrupted();
    long pause = retries.nextPause();
    markUntil = Clock.now() + pause + Retries.SETTLED;
    stopping.await(pause, TimeUnit.MILLISECONDS);
  }
}
