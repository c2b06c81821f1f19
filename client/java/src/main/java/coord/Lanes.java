package coord;

import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

/** The queues that limit the calls in flight. Renewals, waits and watches pass them by. */
final class Lanes {
  final Lane keys = new Lane(64);
  /** Writes in progress, each of which needs a session. */
  final Lane writers = new Lane(32);
  /** Only those of claims, because a holder's write must not wait for a burst of them. */
  final Lane sessions = new Lane(16);
  final Lane locks = new Lane(16);
  final Lane releases = new Lane(16);

  /** One queue, first in and first out. */
  static final class Lane {
    private final Semaphore places;
    /** A moving average of the successful calls' durations. A lost update does no harm. */
    private volatile long usualMillis;

    Lane(int size) {
      places = new Semaphore(size, true);
    }

    /** Fails while there is still time for a usual call, which would cost a connection in vain. */
    void enter(long deadline) throws InterruptedException {
      long left = deadline - Clock.now();
      if (!places.tryAcquire(left - Math.min(usualMillis, left / 2), TimeUnit.MILLISECONDS)) {
        throw new CoordException("deadlineExceeded", "the call timed out in the client's queue");
      }
    }

    void succeeded(long millis) {
      usualMillis = (3 * usualMillis + millis) / 4;
    }

    void leave() {
      places.release();
    }
  }
}
