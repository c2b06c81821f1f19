package coord;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiConsumer;

/** The options of {@link Client#join}. */
public final class Join extends Terms<Join> {
  BiConsumer<? super Shard, ? super Exception> onError;

  /** Creates the defaults, with which a failure of any shard's work ends the call. */
  public Join() {}

  /**
   * After a failure of the work: marks the shard as failing, calls the handler, pauses, and runs the
   * work again. The handler runs on the work's thread, but the shard does not guard its writes.
   */
  public Join onError(BiConsumer<? super Shard, ? super Exception> handler) {
    Join copy = copy();
    copy.onError = Objects.requireNonNull(handler);
    return copy;
  }

  /** Gives the worker an id that outlasts its process. Workers with the same id count as one. */
  public Join id(String id) {
    return with("id", Objects.requireNonNull(id));
  }

  /** Keeps the shards for so long for the next worker with the same id. It is at most an hour. */
  public Join returnWithin(Duration duration) {
    return with("return_within", duration.isZero() ? null : Clock.millis(duration) + "ms");
  }

  /** The loop of Client.join. It runs on the caller's thread, with one Worker for each session. */
  static final class Loop {
    final Join options;
    final Client.Work<Shard, ?> work;
    /** Whether the cluster has accepted a worker, which proves the client's settings. */
    volatile boolean proven;
    /** Only an interrupt of the caller's own, or of an enclosing hold, reaches the caller's thread. */
    boolean interrupted;
    private final Keeper keeper;
    private final String name;
    private final AtomicReference<Throwable> failure = new AtomicReference<>();

    Loop(Keeper keeper, String name, String value, int shards, Join options, Client.Work<Shard, ?> work) {
      this.keeper = keeper;
      this.name = name;
      this.options = options.with("value", Objects.requireNonNull(value)).with("shards", shards);
      this.work = work;
    }

    void run() throws InterruptedException {
      if (keeper.isClosing()) throw CoordException.closed();
      while (!isEnding()) {
        try {
          joinOnce();
        } catch (InterruptedException e) {
          interrupted = true;
        } catch (CoordException e) {
          fail(e, "a request");
        }
      }
      if (failure.get() == null && interrupted) throw new InterruptedException();
      if (interrupted) Thread.currentThread().interrupt();
      if (failure.get() != null) Holder.<RuntimeException>rethrow(failure.get());
    }

    boolean isEnding() {
      return interrupted || failure.get() != null || keeper.isClosing();
    }

    /** Ends the loop with the first such error. Any thread may call it. */
    void fail(Throwable error, String source) {
      if (keeper.isClosing() && error instanceof CoordException known && known.is("cancelled")) return;
      // The caller may be a task whose result nobody reads, in a server that keeps running.
      if (failure.compareAndSet(null, error) && proven) {
        keeper.cluster.threads.warn("leaving the group \"" + name + "\", because " + source + " has failed", error);
      }
    }

    /** Pauses after an error of the loop's own request, or throws it if waiting cannot mend it. */
    void outlast(CoordException error) throws InterruptedException {
      if (!error.isTemporary(proven)) throw error;
      keeper.pauseAfter(error, "a request of the worker in \"" + name + "\"", Clock.jittered(Retries.PAUSE_MIN));
    }

    private void joinOnce() throws InterruptedException {
      try (var claim = new Claim(keeper, Claim.Kind.GROUP, name, options)) {
        claim.open();
        new Worker(claim, this).serve();
      } catch (CoordException e) {
        outlast(e);
      }
    }
  }
}
