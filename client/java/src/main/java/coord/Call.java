package coord;

import coord.CoordException.Outcome;
import java.io.IOException;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * One request, repeated until a member responds or the deadline passes.
 *
 * <p>Workers make the attempts, and the caller only waits. So neither a stalled socket nor DNS can
 * hold the caller, and an interrupt costs no connection.
 */
final class Call {
  private static final long CANCEL_CHECK = 250;
  /** How long the directory gets to find other addresses, after all have refused. */
  private static final long SEARCH = 1500;

  private record Result(Race.Flight flight, Response response, CoordException error) {}

  /** Gets each success that the call does not return, because it has ended before. It must not block. */
  Consumer<Response> onSurplus = response -> {};
  private final Cluster cluster;
  private final Request request;
  private final Lane lane;
  private final Race race;
  private final BlockingQueue<Result> results = new LinkedBlockingQueue<>();
  private final Set<Endpoint> refusing = new HashSet<>();
  /** The addresses that have failed, or were silent until the next attempt. */
  private final Set<Endpoint> passed = new HashSet<>();
  /** For each attempt whose response is arriving, when its latest part did. */
  private final Map<Race.Flight, Long> arriving = new ConcurrentHashMap<>();
  private long allRefusedAt = Clock.NEVER;
  private Race.Flight newest;
  private CoordException lastError;
  /** The latest refusal by another cluster, or null. */
  private CoordException foreign;
  private int failures;
  // The attempts share these four, under the monitor.
  private int running;
  /** The attempts that were sent, and are not known to have had no effect. */
  private int doubts;
  private boolean over;
  private boolean hasPlace;

  /** The lane may be null. */
  Call(Cluster cluster, Lane lane, Request request) {
    this.cluster = cluster;
    this.lane = lane;
    this.request = request;
    race = new Race(cluster);
  }

  Response run(long deadline) throws InterruptedException {
    return run(deadline, () -> false);
  }

  /** Returns a response of 2xx. Throws CoordException with the outcome of all attempts. */
  Response run(long deadline, BooleanSupplier closing) throws InterruptedException {
    if (Thread.interrupted()) throw new InterruptedException();
    if (lane != null) lane.enter(deadline);
    hasPlace = lane != null;
    long began = Clock.now();
    try {
      Response response = await(began, deadline, closing);
      if (lane != null) lane.succeeded(Clock.now() - began);
      end(true);
      return response;
    } catch (CoordException e) {
      end(e.retry != CoordException.Retry.LATER);
      // A repeated number returns the first result, so a stale guard proves that there was none.
      boolean settled = e.is("staleToken") || e.outcome() == Outcome.APPLIED;
      throw e.with(settled ? e.outcome() : outcome());
    } finally {
      end(false);
      passOnSurplus();
    }
  }

  /** The outcome of a call that has failed. */
  synchronized Outcome outcome() {
    return doubts > 0 && !request.method.equals("GET") ? Outcome.UNKNOWN : Outcome.NOT_APPLIED;
  }

  /** Whether no attempt but the one that has ended the call may have had an effect. */
  synchronized boolean wasAlone() {
    return failures == 0 && running == 0 && doubts <= 1;
  }

  private Response await(long began, long deadline, BooleanSupplier closing)
      throws InterruptedException {
    // A large body gets a second more for each 256 KB.
    long patience = Math.min(1000, cluster.timeout / 4) + request.body.length / 256;
    while (true) {
      long now = Clock.now();
      if (cluster.isClosed() || closing.getAsBoolean()) throw CoordException.closed();
      if (isClusterGone() && passed.containsAll(cluster.directory.rotation())) throw foreign;
      long arrivedAt = arriving.values().stream().reduce(-Clock.NEVER, Math::max);
      // A watch has no timeout, and would only begin the same download again.
      long end = request.isWatch() ? Math.max(deadline, arrivedAt + cluster.timeout) : deadline;
      if (now >= end) throw timedOut();
      // Rivals grow rarer, so that a long timeout costs few. A poll is silent for its wait by design.
      long rivalAfter = Math.max(patience, (now - began) / 3) + request.wait;
      long quietAt = arrivedAt + patience;  // a rival would share the link with a download
      if (now >= Math.max(race.dueAt(rivalAfter), quietAt)) launch(race.start(now, rivalAfter));
      long until = Math.min(Math.min(Math.max(race.dueAt(rivalAfter), quietAt), end), now + CANCEL_CHECK);
      Result result = results.poll(until - now, TimeUnit.MILLISECONDS);
      if (result == null) continue;
      arriving.remove(result.flight);
      if (result.error == null || result.error.retry == CoordException.Retry.NEVER) {
        race.won(result.flight);
        if (result.error == null) return result.response;
        throw result.error;
      }
      noteFailure(result.flight, result.error);
    }
  }

  private void noteFailure(Race.Flight flight, CoordException error) {
    if (error.is("wrongCluster")) foreign = error;
    if (error.retry == CoordException.Retry.ELSEWHERE && isLastRefusal(flight.endpoint())) {
      throw isClusterGone() ? foreign : error;
    }
    // A member's own error says more than another cluster or a page, and those more than an address that is down.
    if (lastError == null || !error.is("unreachable", "wrongCluster") || lastError.is("connectionLost")
        || lastError.is("unreachable") && lastError.getCause() instanceof IOException) {
      // The addresses that are down may be the client's own cluster, in an outage.
      lastError = error == foreign ? new CoordException("unreachable", error.getMessage()) : error;
    }
    int laps = ++failures / cluster.directory.rotation().size();
    long pause = laps == 0 ? 0 : Clock.jittered(Math.min(25L << Math.min(laps, 4), 250));
    race.failed(flight, Math.max(pause, error.retryAfter));
  }

  private boolean isLastRefusal(Endpoint endpoint) {
    refusing.add(endpoint);
    cluster.directory.failed(endpoint);
    if (!refusing.containsAll(cluster.directory.rotation())) return false;
    allRefusedAt = Math.min(allRefusedAt, Clock.now());
    return !cluster.directory.mayGrow() || Clock.now() >= allRefusedAt + SEARCH;
  }

  private boolean isClusterGone() {
    return foreign != null && cluster.identity.isGone();
  }

  private CoordException timedOut() {
    if (isClusterGone()) return foreign;
    if (arriving.isEmpty()) cluster.noteOutage();
    if (lastError != null && race.addressesInFlight() == 0) return lastError;
    return new CoordException("deadlineExceeded", "no response in time from "
        + cluster.directory.current().address + (lastError == null ? "" : "; " + lastError.getMessage()));
  }

  private void launch(Race.Flight flight) {
    if (newest != null) passed.add(newest.endpoint());
    newest = flight;
    cluster.threads.run(() -> {
      results.add(attempt(flight));
      passOnSurplus();
    });
  }

  private synchronized void passOnSurplus() {
    while (over && !results.isEmpty()) {
      Response response = results.remove().response;
      if (response != null) onSurplus.accept(response);
    }
  }

  private Result attempt(Race.Flight flight) {
    var sent = new boolean[1];
    // It may outlast the call. Closing it sooner would cost the next call a handshake.
    long expiry = flight.startedAt() + request.wait + cluster.timeout;
    var route = new Cluster.Route(flight, false, expiry, () -> sent[0] = maySend(), () -> noteArrival(flight));
    synchronized (this) {
      running++;
    }
    CoordException error = null;
    try {
      return new Result(flight, cluster.send(route, request), null);
    } catch (RuntimeException e) {
      error = e instanceof CoordException known
          ? known : new CoordException("internal", Outcome.UNKNOWN, e.toString(), e);
      return new Result(flight, null, error);
    } finally {
      landed(sent[0] && error != null && error.outcome() == Outcome.NOT_APPLIED);
    }
  }

  /** An attempt that was still dialing must not be sent after the call has stated its outcome. */
  private synchronized boolean maySend() {
    if (!over) doubts++;
    return !over;
  }

  /** Returns whether the call still waits for the response. */
  private synchronized boolean noteArrival(Race.Flight flight) {
    arriving.put(flight, Clock.now());
    return !over;
  }

  private synchronized void landed(boolean refused) {
    running--;
    if (refused) doubts--;
    if (over) end(false);
  }

  /** An unanswered call keeps its place while it keeps connections, which bounds their number. */
  private synchronized void end(boolean answered) {
    over = true;
    if (hasPlace && (answered || running == 0)) {
      hasPlace = false;
      lane.leave();
    }
  }

  /** A queue that limits the calls in flight, first in and first out. */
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
