package coord;

/**
 * When the work of a loop runs again after an error, by the rules of client/docs/contract.md.
 * There is one for each leader and each grant of a shard, used by the work's thread.
 */
final class Retries {
  static final long PAUSE_MIN = 250;
  /** Work that has run for so long has recovered, and an error that has lasted so long persists. */
  static final long SETTLED = 10_000;
  private static final long PAUSE_MAX = 30_000;
  private static final long ERROR_GAP_MAX = 60_000;

  private final boolean hasHandler;
  private long pause;
  private long workedFor;
  // The work's current series of temporary errors.
  private int errors;
  private long firstErrorAt;
  private long lastErrorAt;

  Retries(boolean hasHandler) {
    this.hasHandler = hasHandler;
  }

  /** Runs the work, and again after a temporary error while the hold lasts. */
  <H extends Hold, E extends Exception> void run(H hold, Client.Work<H, E> work, long ttl)
      throws E, InterruptedException {
    while (true) {
      long beganAt = Clock.now();
      try {
        work.run(hold);
        return;
      } catch (CoordException e) {
        boolean temporary = e.isTemporary(false) || e.awaitsFile || e.is("compacted", "tls");
        if (!temporary || hold.isStopped() || persists(e, ttl) && hasHandler) throw e;
        hold.keeper.pauseAfter(e, "the work of " + hold.describe(), PAUSE_MIN);
      } finally {
        workedFor = Clock.now() - beganAt;
      }
    }
  }

  /** Returns the pause after a failure that has gone to the handler. */
  long nextPause() {
    pause = pause == 0 || workedFor > SETTLED ? PAUSE_MIN : Math.min(2 * pause, PAUSE_MAX);
    return pause;
  }

  /** No hold outlasts a real outage of one TTL. */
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
