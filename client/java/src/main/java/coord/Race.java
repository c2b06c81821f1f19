package coord;

import java.util.ArrayList;
import java.util.List;

/**
 * The attempts of one call, or of one session's renewal: when the next starts, and where.
 *
 * <p>No attempt is cancelled for being slow. It gets a rival at the next address. The owner
 * synchronizes.
 */
final class Race {
  /** One attempt. It needs a new connection if the race has a silent one at that address. */
  record Flight(Endpoint endpoint, boolean fresh, long startedAt) {}

  private final Directory directory;
  private final List<Flight> flights = new ArrayList<>();
  private Flight last;
  private long retryAt = Clock.NEVER;

  Race(Cluster cluster) {
    directory = cluster.directory;
  }

  boolean hasStarted() {
    return last != null;
  }

  long dueAt(long rivalAfter) {
    return last == null ? 0 : flights.contains(last) ? last.startedAt + rivalAfter : retryAt;
  }

  long addressesInFlight() {
    return flights.stream().map(Flight::endpoint).distinct().count();
  }

  Flight start(long now, long rivalAfter) {
    Endpoint next = directory.current();
    if (last != null) {
      directory.leave(last.endpoint);
      // A silent address gets another attempt only at the pace of rivals.
      boolean rivalDue = flights.stream().allMatch(each -> now >= each.startedAt + rivalAfter);
      List<Endpoint> order = directory.after(last.endpoint);
      next = order.stream().filter(each -> rivalDue || !isSilent(each)).findFirst().orElse(order.get(order.size() - 1));
    }
    last = new Flight(next, isSilent(next), now);
    flights.add(last);
    return last;
  }

  void failed(Flight flight, long pause) {
    if (flights.remove(flight) && flight.equals(last)) retryAt = Clock.now() + pause;
  }

  /** The cluster responds at this flight's address. The next attempt begins a new race. */
  void won(Flight flight) {
    directory.stayAt(flight.endpoint);
    flights.clear();
    last = null;
  }

  private boolean isSilent(Endpoint endpoint) {
    return flights.stream().anyMatch(each -> each.endpoint == endpoint);
  }
}
