package coord;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;

/**
 * The addresses that get requests, by the rules of client/holders.md.
 *
 * <p>The client's own addresses come first, because they may be a balancer or the learners of its region. The other
 * members are a reserve. One of them stands in only while no own address serves, or after an own one has been removed.
 *
 * <p>Any thread may call it. Its monitor never covers anything that blocks.
 */
final class Directory {
  private static final long REREAD_INTERVAL = 1000;
  /** The own addresses get this long to respond to a probe, before the reserve is probed. */
  private static final long HEAD_START = 500;
  private static final long PROBE_LIMIT = 3000;
  private static final long REVIEW_INTERVAL_MIN = 1000;
  private static final long REVIEW_INTERVAL_MAX = 20_000;

  /** RESPONDS is a member that is not ready, or belongs to another cluster. */
  private enum Health { SERVES, RESPONDS, FAILS }

  private final Cluster cluster;
  /** The login file if the own addresses are from its line, or else empty. */
  private final String file;
  /** By their texts, so that one address is always the same object. */
  private final Map<String, Endpoint> known = new ConcurrentHashMap<>();
  private final Map<Endpoint, Health> health = new ConcurrentHashMap<>();
  private final AtomicReference<Endpoint> current = new AtomicReference<>();
  private volatile List<Endpoint> rotation = List.of();
  // The rest is under the monitor.
  private Set<Endpoint> own;
  /** Those of the file's earlier lines, until they fail a probe while an own one serves. */
  private final Set<Endpoint> former = new HashSet<>();
  private final Set<Endpoint> standIns = new HashSet<>();
  /** The members' addresses, now and at any time. */
  private Set<Endpoint> listed = Set.of();
  private final Set<Endpoint> everListed = new HashSet<>();
  /** For each probe in flight, its expiry. */
  private final Map<Endpoint, Long> probing = new HashMap<>();
  private long rereadAt;
  private long headStartEnd = Clock.NEVER;
  private long reviewAt = Clock.NEVER;
  private long reviewInterval;

  Directory(Cluster cluster, Settings settings) {
    this.cluster = cluster;
    own = intern(settings.parseEndpoints());
    file = settings.endpointsFile();
    arrange();
  }

  /** Returns a list that is never empty and never changes. */
  List<Endpoint> rotation() {
    return rotation;
  }

  /** Includes the addresses that are not in the rotation. */
  Collection<Endpoint> all() {
    return known.values();
  }

  Endpoint current() {
    return current.get();
  }

  /** Returns the other addresses in the order of a failover, and last the given one if it is still in the rotation. */
  List<Endpoint> after(Endpoint endpoint) {
    var all = new ArrayList<>(rotation);
    Collections.rotate(all, all.contains(endpoint) ? -all.indexOf(endpoint) - 1 : -Math.max(0, all.indexOf(current())));
    return all;
  }

  /** Moves on after a failure or a silence. */
  void leave(Endpoint endpoint) {
    current.compareAndSet(endpoint, after(endpoint).get(0));
    failed(endpoint);
  }

  void stayAt(Endpoint endpoint) {
    if (rotation.contains(endpoint)) current.set(endpoint);
  }

  /** A member that is cut off still answers some reads, so a read does not outweigh its own report. */
  void served(Endpoint endpoint, boolean isRead) {
    Health known = health.get(endpoint);
    if (known != Health.SERVES && !(isRead && known == Health.RESPONDS)) note(endpoint, Health.SERVES);
  }

  synchronized void failed(Endpoint endpoint) {
    if (health.get(endpoint) != Health.RESPONDS) note(endpoint, Health.FAILS);
    if (!standIns.isEmpty() || rotation.stream().allMatch(each -> health.containsKey(each) && !serves(each))) review();
    if (file.isEmpty() || Clock.now() < rereadAt || cluster.isClosed()) return;
    rereadAt = Clock.now() + REREAD_INTERVAL;
    cluster.threads.run(() -> LoginFile.reread(file).ifPresent(this::replaceOwn));
  }

  /** Whether a failure of all addresses may yet bring others. */
  synchronized boolean mayGrow() {
    return cluster.identity.id() != null && (!file.isEmpty() || !reserve().isEmpty());
  }

  /** Takes the addresses that the members advertise. */
  synchronized void list(List<Endpoint> endpoints) {
    listed = intern(endpoints);
    everListed.addAll(listed);
    arrange();
    if (hasLostOwn() || !standIns.isEmpty()) review();
  }

  /** Continues a review, and repeats it while other addresses are in use. */
  synchronized void tick(long now) {
    if (now >= headStartEnd) {
      headStartEnd = Clock.NEVER;
      if (needsStandIns()) reserve().stream().filter(each -> !standIns.contains(each)).forEach(this::startProbe);
      if (needsStandIns() || !former.isEmpty()) reviewAt = now + reviewInterval;
    } else if (now >= reviewAt) {
      review(Math.min(2 * reviewInterval, REVIEW_INTERVAL_MAX));
    }
  }

  /** Whether a tick is due soon. */
  synchronized boolean isInHeadStart() {
    return headStartEnd != Clock.NEVER;
  }

  private synchronized void replaceOwn(List<Endpoint> endpoints) {
    Set<Endpoint> fresh = intern(endpoints);
    if (fresh.equals(own)) return;
    // Before the cluster is chosen, the old addresses must not take part in that choice.
    if (cluster.identity.id() != null) former.addAll(own);
    own = fresh;
    former.removeAll(own);
    standIns.removeAll(own);
    arrange();
    review();
  }

  private void review() {
    review(REVIEW_INTERVAL_MIN);
  }

  /** Probes the own addresses. After their head start, a tick probes the reserve if it is needed. */
  private void review(long interval) {
    reviewAt = Clock.NEVER;
    if (isInHeadStart() || cluster.identity.id() == null || former.isEmpty() && reserve().isEmpty()) return;
    headStartEnd = Clock.now() + HEAD_START;
    reviewInterval = interval;
    given().forEach(this::startProbe);
    cluster.wakeKeeper.run();
  }

  private void startProbe(Endpoint endpoint) {
    long now = Clock.now();
    if (cluster.isClosed() || now < probing.getOrDefault(endpoint, 0L)) return;
    probing.put(endpoint, now + PROBE_LIMIT);
    var route = new Cluster.Route(new Race.Flight(endpoint, false, now), true, now + PROBE_LIMIT, () -> true);
    cluster.threads.run(() -> {
      Response response = null;
      try {
        // It sends no password or token, because anybody may have an advertised address in the client's network.
        response = cluster.identity.ask(route, "/readyz");
      } catch (CoordException ignored) {
        // The address has failed.
      }
      endProbe(endpoint, response);
    });
  }

  /** The response is null unless it is that of some cluster's member. */
  private synchronized void endProbe(Endpoint endpoint, Response response) {
    probing.remove(endpoint);
    boolean isMember = response != null && response.cluster().equals(cluster.identity.id());
    if (isMember && reserve().contains(endpoint)) standIns.add(endpoint);
    if (!isMember && own.stream().anyMatch(this::serves)) former.remove(endpoint);
    note(endpoint, response == null ? Health.FAILS
        : isMember && response.status() < 500 ? Health.SERVES : Health.RESPONDS);
  }

  private synchronized void note(Endpoint endpoint, Health state) {
    health.put(endpoint, state);
    arrange();
  }

  /** Derives the rotation, in which the addresses that stay keep their order. */
  private void arrange() {
    standIns.retainAll(needsStandIns() ? listed : Set.of());
    var wanted = new ArrayList<>(standIns);
    // Beside a stand-in, a dead address would only cost each failover a silence.
    given().filter(each -> standIns.isEmpty() || health.get(each) != Health.FAILS).forEach(wanted::add);
    Collections.shuffle(wanted);  // spreads a fleet over the members
    var ordered = new LinkedHashSet<>(rotation);
    ordered.retainAll(wanted);
    ordered.addAll(wanted);
    rotation = List.copyOf(ordered);
    current.updateAndGet(each -> ordered.contains(each) ? each : rotation.get(0));
    if (own.contains(current())) return;
    rotation.stream().filter(each -> own.contains(each) && serves(each)).findFirst().ifPresent(current::set);
  }

  private boolean needsStandIns() {
    return hasLostOwn() || given().noneMatch(this::serves);
  }

  /** The other own addresses may be the next to go. */
  private boolean hasLostOwn() {
    return own.stream().anyMatch(each -> everListed.contains(each) && !listed.contains(each));
  }

  private Stream<Endpoint> given() {
    return Stream.concat(own.stream(), former.stream());
  }

  private List<Endpoint> reserve() {
    return listed.stream().filter(each -> !own.contains(each) && !former.contains(each)).toList();
  }

  private boolean serves(Endpoint endpoint) {
    return health.get(endpoint) == Health.SERVES;
  }

  private Set<Endpoint> intern(List<Endpoint> endpoints) {
    var all = new HashSet<Endpoint>();
    endpoints.forEach(each -> all.add(known.computeIfAbsent(each.address, text -> each)));
    return all;
  }
}
