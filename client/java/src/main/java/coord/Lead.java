package coord;

import java.util.Objects;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** The options of {@link Client#lead}. */
public final class Lead extends Terms<Lead> {
  Consumer<? super Exception> onError;
  BooleanSupplier until = () -> false;

  /** Creates the defaults, with which a failure of the work ends the call. */
  public Lead() {}

  /** After a failure of the work: resigns, calls the handler, pauses, and campaigns again. */
  public Lead onError(Consumer<? super Exception> handler) {
    Lead copy = copy();
    copy.onError = Objects.requireNonNull(handler);
    return copy;
  }

  /**
   * Returns instead of campaigning again once this is true, as with {@code executor::isShutdown}.
   *
   * <p>An interrupt alone is not certain to end the call, because one that arrives just after a
   * loss cannot be distinguished from the client's own.
   */
  public Lead until(BooleanSupplier done) {
    Lead copy = copy();
    copy.until = Objects.requireNonNull(done);
    return copy;
  }

  /** The loop of Client.lead, by the rules of client/docs/services.md. */
  static final class Loop<E extends Exception> {
    private static final long PAUSE_MIN = 250;
    private static final long PAUSE_MAX = 30_000;
    /** Work that has run for so long has recovered, and an error that has lasted so long persists. */
    private static final long SETTLED = 10_000;
    private static final long ERROR_GAP_MAX = 60_000;

    private final Keeper keeper;
    private final String name;
    private final Lead options;
    private final Client.Work<Hold, E> work;
    private long pause = PAUSE_MIN;
    private boolean proven;
    private long workBeganAt;
    // The work's current series of temporary errors.
    private int errors;
    private long firstErrorAt;
    private long lastErrorAt;

    Loop(Keeper keeper, String name, Lead options, Client.Work<Hold, E> work) {
      this.keeper = keeper;
      this.name = name;
      this.options = options;
      this.work = work;
    }

    void run() throws E, InterruptedException {
      if (keeper.isClosing()) throw CoordException.closed();
      while (!keeper.isClosing() && !options.until.getAsBoolean()) {
        if (leadOnce()) return;
      }
    }

    /** Returns whether the work has returned by itself. */
    private boolean leadOnce() throws E, InterruptedException {
      Hold hold = null;
      try (var claim = new Claim(keeper, Claim.Kind.ELECTION, name, options)) {
        Json grant = claim.acquire();
        hold = new Hold(claim, grant);
        proven = true;
        long ttl = claim.session.timers.ttl();
        var holder = new Holder(claim);
        try {
          holder.<Hold, E>run(hold, held -> workOn(held, ttl));
        } catch (LockLostException e) {
          if (!holder.wasLost()) throw e;  // the work has lost a lock of its own
          log(e);
          return false;
        }
        return true;
      } catch (InterruptedException e) {
        throw e;
      } catch (Exception e) {
        if (Thread.interrupted()) throw (InterruptedException) new InterruptedException().initCause(e);
        if (keeper.isClosing()) {
          if (hold != null) log(e);
          return false;
        }
        if (hold == null) {
          if (!(e instanceof CoordException error) || !error.isTemporary(proven)) throw e;
          keeper.pauseAfter(error, "the campaign in \"" + name + "\"", Clock.jittered(PAUSE_MIN));
          return false;
        }
        if (options.onError == null) throw e;
        if (Clock.now() > workBeganAt + SETTLED) pause = PAUSE_MIN;
        options.onError.accept(e);
        keeper.pause(pause);
        pause = Math.min(2 * pause, PAUSE_MAX);
        return false;
      }
    }

    /** The loop throws neither a loss nor a failure to save progress, so only the log has them. */
    private void log(Exception end) {
      boolean byClose = end instanceof CoordException error && error.is("cancelled");
      Throwable failure = byClose || end instanceof LockLostException ? end.getCause() : end;
      if (failure instanceof InterruptedException) failure = null;
      if (byClose && failure == null) return;
      keeper.cluster.threads.warn("the leadership of \"" + name + "\" has ended: " + end.getMessage(), failure);
    }

    /** Runs the work again after a temporary error, while the leadership lasts. */
    private void workOn(Hold hold, long ttl) throws E, InterruptedException {
      while (true) {
        try {
          workBeganAt = Clock.now();
          work.run(hold);
          return;
        } catch (CoordException e) {
          boolean temporary = e.isTemporary(false) || e.is("compacted", "tls");
          if (!temporary || hold.isStopped() || persists(e, ttl) && options.onError != null) {
            throw e;
          }
          keeper.pauseAfter(e, "the work of \"" + name + "\"", PAUSE_MIN);
        }
      }
    }

    /** No leadership outlasts a real outage of one TTL. */
    private boolean persists(CoordException error, long ttl) {
      long now = Clock.now();
      if (errors == 0 || now > lastErrorAt + ERROR_GAP_MAX) {
        errors = 0;
        firstErrorAt = now;
      }
      lastErrorAt = now;
      long needed = error.retry == CoordException.Retry.LATER ? Math.max(SETTLED, ttl) : SETTLED;
      return ++errors >= 3 && now >= firstErrorAt + needed;
    }
  }
}
