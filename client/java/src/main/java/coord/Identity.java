package coord;

import coord.CoordException.Outcome;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;

/** The one cluster that the client uses. Another one would grant the same locks again. */
final class Identity {
  private static final long SILENCE_MAX = 1000;
  /** For how long only other clusters may respond before the addresses that are down no longer count. */
  private static final long FOREIGN_MAX = 30_000;

  /** The response of one of the endpoint's IP addresses. The id is null if that has failed. */
  private record Vote(Endpoint endpoint, int ipCount, String id) {}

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

  /** Compares the addresses before the first request. A single IP address needs only its first response. */
  void choose(Cluster.Route route) {
    Race.Flight flight = route.flight();
    List<Endpoint> endpoints = cluster.directory.rotation();
    if (id() != null || endpoints.size() == 1 && flight.endpoint().split().size() == 1) return;
    long began = Clock.now();
    String first = ask(flight, false, route.expiry()).cluster();
    // The others are asked only now, and may be as slow.
    long patience = Clock.now() - began + Math.min(SILENCE_MAX, cluster.timeout / 2);
    synchronized (this) {
      if (id() != null) return;
      if (flight.startedAt() <= disagreedAt) throw disagreement;
      try {
        id.compareAndSet(null, compare(endpoints, flight.endpoint(), first, patience));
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

  /**
   * Returns a response with the id of the address's cluster, from a health check at this path. It needs no login,
   * because a refusal has the id too.
   */
  Response ask(Cluster.Route route, String path) {
    Response response = cluster.transfer(route, new Request("GET", path), "");
    if (!response.isFromMember()) {  // a proxy may pass on only the API
      response = cluster.transfer(route, new Request("GET", "/v1/members"), "");
    }
    if (response.cluster() != null) return response;
    String address = route.flight().endpoint().address;
    throw response.isFromMember()
        ? new CoordException("noQuorum", address + " has not joined a cluster yet") : response.error(address);
  }

  /** Whether only other clusters have responded for long, as after a restore. */
  boolean isGone() {
    return foreignSince > ownSeenAt && Clock.now() >= foreignSince + FOREIGN_MAX;
  }

  /** Returns the cluster of most endpoints, or else the only one that responds. */
  private String compare(List<Endpoint> endpoints, Endpoint first, String firstId, long patience)
      throws InterruptedException {
    long end = Clock.now() + patience;
    BlockingQueue<Vote> votes = new LinkedBlockingQueue<>();
    endpoints.forEach(each -> cluster.threads.run(() -> poll(each, each == first ? firstId : null, votes)));
    Map<String, Set<String>> ids = new TreeMap<>(Map.of(first.address, new TreeSet<>(Set.of(firstId))));
    var arrived = new ArrayList<Vote>();
    // Those of whose IP addresses most have responded, or none is left to wait for.
    var settled = new HashSet<Endpoint>();
    while (settled.size() < endpoints.size() && majority(ids, settled, endpoints.size()) == null) {
      Vote vote = votes.poll(end - Clock.now(), TimeUnit.MILLISECONDS);
      if (vote == null) break;
      arrived.add(vote);
      if (vote.id != null) ids.computeIfAbsent(vote.endpoint.address, address -> new TreeSet<>()).add(vote.id);
      List<Vote> its = arrived.stream().filter(each -> each.endpoint == vote.endpoint).toList();
      long responses = its.stream().filter(each -> each.id != null).count();
      if (its.size() == vote.ipCount || 2 * responses > vote.ipCount) settled.add(vote.endpoint);
    }
    String chosen = ids.values().stream().allMatch(Set.of(firstId)::equals) ? firstId
        : majority(ids, endpoints, endpoints.size());
    if (chosen != null) return chosen;
    disagreedAt = Clock.now();
    disagreement = new CoordException("wrongCluster", "the endpoints belong to different clusters "
        + ids + ": check them, and the members' --initial-cluster");
    throw disagreement;
  }

  /** Returns null if there is none. A name counts once, and not at all if it leads to two clusters. */
  private static String majority(Map<String, Set<String>> ids, Collection<Endpoint> voters, int count) {
    List<String> all = voters.stream().map(each -> each.address).map(ids::get)
        .filter(each -> each != null && each.size() == 1).flatMap(Set::stream).toList();
    return all.stream().filter(each -> 2 * Collections.frequency(all, each) > count).findAny().orElse(null);
  }

  /** Asks each IP address of the endpoint, unless it has only one, whose cluster is known. */
  private void poll(Endpoint endpoint, String known, Queue<Vote> votes) {
    List<Endpoint> all = endpoint.split();
    all.forEach(each -> cluster.threads.run(() -> {
      votes.add(new Vote(endpoint, all.size(), each == endpoint && known != null ? known : vote(each)));
      if (each != endpoint) each.idle(true).forEach(Endpoint.Connection::close);
    }));
  }

  /** Returns null if the address fails. The connection stays open as the spare for renewals. */
  private String vote(Endpoint endpoint) {
    long now = Clock.now();
    try {
      return ask(new Race.Flight(endpoint, false, now), true, now + cluster.timeout).cluster();
    } catch (CoordException e) {
      return null;
    }
  }

  private Response ask(Race.Flight flight, boolean forRenewals, long expiry) {
    return ask(new Cluster.Route(flight, forRenewals, expiry, () -> true), "/livez");
  }
}
