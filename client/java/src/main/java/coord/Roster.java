package coord;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The list of members, which fills the directory's reserve. It is fetched when a response shows a new version of it,
 * and by a poll, because an idle client gets no responses. Its monitor never covers anything that blocks.
 */
final class Roster {
  private static final long POLL_INTERVAL = 20_000;
  private static final long FETCH_LIMIT = 3000;
  /** All clients see a new version at the same time. */
  private static final long DELAY_MIN = 100;
  private static final long DELAY_MAX = 2000;

  private final Cluster cluster;
  private final boolean stays;
  /** By the members' ids. */
  private Map<String, String> endpoints = Map.of();
  /** The versions of that list, and the highest in any response. Members before 0.10 send none, which counts as 0. */
  private long fetched;
  private long announced = -1;
  /** When a response last showed that the list is current. */
  private long confirmedAt = -Clock.NEVER;
  /** The fetches in a row that have brought no complete and current list. */
  private int misses;
  private long dueAt = Clock.NEVER;
  /** A fetch is about to start, or has not ended. */
  private boolean pending;

  Roster(Cluster cluster, boolean stays) {
    this.cluster = cluster;
    this.stays = stays;
  }

  /** Takes the version in a member's response. The first one starts the poll. */
  synchronized void announce(long version) {
    if (version > 0 && version == fetched) confirmedAt = Clock.now();
    if (stays || version <= announced) return;
    announced = version;
    if (pending) return;
    pending = true;
    misses = 0;
    dueAt = Clock.now() + ThreadLocalRandom.current().nextLong(DELAY_MIN, DELAY_MAX);
  }

  synchronized void tick(long now) {
    if (now < dueAt || cluster.isClosed()) return;
    // A holder's renewals confirm the list, so it needs no connection for a poll.
    if (misses == 0 && fetched == announced && now < confirmedAt + POLL_INTERVAL / 2) {
      schedule(true);
      return;
    }
    pending = true;
    dueAt = now + POLL_INTERVAL;  // in case no thread can start
    List<Endpoint> all = cluster.directory.after(cluster.directory.current());
    Endpoint endpoint = all.get(Math.floorMod(misses - 1, all.size()));
    cluster.threads.run(() -> schedule(fetch(endpoint)));
  }

  private synchronized void schedule(boolean canWait) {
    pending = false;
    misses = canWait ? 0 : misses + 1;
    long interval = canWait ? POLL_INTERVAL : Math.min(500L << Math.min(misses, 8), POLL_INTERVAL);
    dueAt = Clock.now() + ThreadLocalRandom.current().nextLong(interval * 3 / 4, interval * 5 / 4);
  }

  /** Makes one attempt, and returns whether the next one can wait. */
  private boolean fetch(Endpoint endpoint) {
    long now = Clock.now();
    var route = new Cluster.Route(new Race.Flight(endpoint, false, now), false, now + FETCH_LIMIT, () -> true);
    try {
      return take(cluster.send(route, new Request("GET", "/v1/members").with("progress", false)));
    } catch (CoordException e) {
      if (e.retry == CoordException.Retry.NEVER || e.is("unauthenticated")) return true;
      cluster.directory.failed(endpoint);
      return false;
    }
  }

  /** A member that has just started may know no endpoints, and one without a leader may have an old list. */
  private synchronized boolean take(Response response) {
    if (response.membersVersion() < fetched) return false;
    Json list = response.json();
    var listed = new HashMap<>(list.has("leader") ? Map.<String, String>of() : endpoints);
    for (Json each : list.objects("members")) {
      String id = each.text("id");
      listed.put(id, each.text("endpoint").isEmpty() ? endpoints.getOrDefault(id, "") : each.text("endpoint"));
    }
    endpoints = listed;
    fetched = response.membersVersion();
    cluster.directory.list(listed.values().stream().flatMap(each -> Endpoint.parse(each).stream()).toList());
    return list.has("leader") && !listed.containsValue("") && fetched >= announced;
  }
}
