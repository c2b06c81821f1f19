package coord;

import coord.CoordException.Outcome;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;

/** The one cluster that the client uses. Another one would grant the same locks again. */
final class Identity {
  private static final long SILENCE_MAX = 1000;
  /** For how long only other clusters may respond before the addresses that are down no longer count. */
  private static final long FOREIGN_MAX = 30_000;

  /** The id is null if the address has failed. */
  private record Vote(Endpoint endpoint, String id) {}

  private final Cluster cluster;
  private final AtomicReference<String> id = new AtomicReference<>();
  private volatile long ownSeenAt;
  /** The start of the first attempt that reached another cluster. It counts only if after ownSeenAt. */
  private volatile long foreignSince;
  // The latest comparison that has failed, under the monitor.
  private CoordException disagreement;
  private long disagreedAt = -1;

  Identity(Cluster cluster) {
    this.cluster = cluster;
  }

  /** Returns null until the cluster is chosen. */
  String id() {
    return id.get();
  }

  /** Compares the addresses before the first request. A single one needs only its first response. */
  void choose(Cluster.Route route) {
    if (id() != null || cluster.endpoints.size() == 1) return;
    Race.Flight flight = route.flight();
    var first = new Vote(flight.endpoint(), ask(flight, false, route.expiry()).cluster());
    synchronized (this) {
      if (id() != null) return;
      if (flight.startedAt() <= disagreedAt) throw disagreement;
      try {
        id.set(compare(first));
      } catch (InterruptedException e) {
        throw CoordException.closed();
      }
    }
  }

  /** Throws unless a member of this cluster has responded at the route's address, which it asks if necessary. */
  void requireMember(Cluster.Route route) {
    Race.Flight flight = route.flight();
    if (id() != null && id().equals(flight.endpoint().cluster)) return;
    check(flight, ask(flight, route.forRenewals(), route.expiry()));
  }

  /** Throws if a member of another cluster has sent the response. */
  void check(Race.Flight flight, Response response) {
    String theirs = response.cluster();
    if (theirs == null) return;
    if (id.compareAndSet(null, theirs) || theirs.equals(id())) {
      ownSeenAt = Clock.now();
      return;
    }
    if (foreignSince <= ownSeenAt) foreignSince = flight.startedAt();
    // A request without the cluster's id may have applied there.
    throw new CoordException("wrongCluster", response.isSuccess() ? Outcome.UNKNOWN : Outcome.NOT_APPLIED,
        flight.endpoint().address + " belongs to the cluster " + theirs + ", not to " + id(), null)
        .retry(CoordException.Retry.ELSEWHERE);
  }

  /** Whether only other clusters have responded for long, as after a restore. */
  boolean isGone() {
    return foreignSince > ownSeenAt && Clock.now() >= foreignSince + FOREIGN_MAX;
  }

  /** Returns the cluster of most addresses, or else the only one that responds. */
  private String compare(Vote first) throws InterruptedException {
    long now = Clock.now();
    long end = now + Math.min(SILENCE_MAX, cluster.timeout / 2);
    BlockingQueue<Vote> votes = new LinkedBlockingQueue<>(List.of(first));
    for (Endpoint each : cluster.endpoints) {
      if (each != first.endpoint) cluster.threads.run(() -> votes.add(vote(new Race.Flight(each, false, now))));
    }
    Map<String, String> ids = new TreeMap<>();
    int count = cluster.endpoints.size();
    for (int i = 0; i < count; i++) {
      Vote vote = votes.poll(end - Clock.now(), TimeUnit.MILLISECONDS);
      if (vote == null) break;
      if (vote.id == null) continue;
      ids.put(vote.endpoint.address, vote.id);
      if (2 * Collections.frequency(ids.values(), vote.id) > count) return vote.id;
    }
    if (ids.values().stream().allMatch(first.id::equals)) return first.id;
    disagreedAt = Clock.now();
    disagreement = new CoordException("wrongCluster", "the endpoints belong to different clusters "
        + ids + ": check them, and the members' --initial-cluster");
    throw disagreement;
  }

  /** Its connection stays open as the spare for renewals. */
  private Vote vote(Race.Flight flight) {
    try {
      return new Vote(flight.endpoint(), ask(flight, true, flight.startedAt() + cluster.timeout).cluster());
    } catch (CoordException e) {
      return new Vote(flight.endpoint(), null);
    }
  }

  /** Returns a response with the id of the address's cluster. It needs no login, because a refusal has the id too. */
  private Response ask(Race.Flight flight, boolean forRenewals, long expiry) {
    var route = new Cluster.Route(flight, forRenewals, expiry, () -> true);
    Response response = cluster.transfer(route, new Request("GET", "/livez"), "");
    if (!response.isFromMember()) {  // a proxy may pass on only the API
      response = cluster.transfer(route, new Request("GET", "/v1/members"), "");
    }
    if (response.cluster() != null) return response;
    String address = flight.endpoint().address;
    throw response.isFromMember()
        ? new CoordException("noQuorum", address + " has not joined a cluster yet") : response.error(address);
  }
}
