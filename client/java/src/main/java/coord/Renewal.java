package coord;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** One attempt to renew some sessions at one address, with the reads that reveal a break. */
final class Renewal implements Runnable {
  static final int SESSIONS_MAX = 256;

  private final Cluster cluster;
  private final Race.Flight flight;
  private final List<Session> sessions;
  private final Cluster.Route first;
  private final Cluster.Route later;

  Renewal(Cluster cluster, Race.Flight flight, List<Session> sessions) {
    this.cluster = cluster;
    this.flight = flight;
    this.sessions = sessions;
    long expiry = flight.startedAt()
        + sessions.stream().mapToLong(each -> each.timers.giveUpAfter()).max().orElseThrow();
    first = new Cluster.Route(flight, true, expiry, () -> true);
    later = new Cluster.Route(new Race.Flight(flight.endpoint(), false, 0), true, expiry, () -> true);
  }

  @Override
  public void run() {
    try {
      renewAll();
    } catch (RuntimeException e) {
      long pause = Session.Timers.retryPause();  // one for all, so that they stay in one request
      sessions.forEach(each -> each.renewalFailed(flight, e.getMessage(), pause));
      if (e instanceof CoordException error && error.is("wrongCluster") && cluster.identity.isGone()) {
        // A loop must end after a restore, and its leader may send nothing but renewals.
        for (Session each : sessions) {
          Hold hold = each.hold();
          if (hold != null && hold.terms instanceof Lead) each.lose(error);
        }
      }
    }
  }

  private void renewAll() {
    String ids = sessions.stream().map(each -> each.id).collect(Collectors.joining(","));
    Response response = cluster.send(first, new Request("POST", "/v1/renew").with("ids", ids));
    Map<String, Long> lostAt = new HashMap<>();
    for (Json each : response.json().objects("renewed")) {
      lostAt.put(each.text("id"), each.number("lost_at"));
    }
    // The others count first, so that they do not wait for further requests.
    var doubtful = new ArrayList<Session>();
    for (Session each : sessions) {
      Hold hold = each.hold();
      Long broken = lostAt.get(each.id);
      if (broken == null || hold != null && broken > hold.confirmed) {
        doubtful.add(each);
      } else {
        each.renewed(flight, response.sentAt());
      }
    }
    for (Session each : doubtful) {
      try {
        if (lostAt.containsKey(each.id)) {
          confirm(each, response.sentAt());
        } else {
          renewAlone(each);
        }
      } catch (CoordException e) {
        if (e.retry != CoordException.Retry.NEVER) throw e;
        each.renewalFailed(flight, e.getMessage(), Session.Timers.retryPause());
      }
    }
  }

  /** Gets the cause for which the response has left the session out. */
  private void renewAlone(Session session) {
    var request = new Request("POST", "/v1/sessions/" + session.id + "/renew");
    try {
      confirm(session, cluster.send(later, request).sentAt());
    } catch (CoordException e) {
      if (e.endedSession()) {
        session.revoke(e);
      } else if (e.is("permissionDenied") && e.retry == CoordException.Retry.NEVER) {
        session.lose(e);
      } else {
        throw e;
      }
    }
  }

  /** Counts the renewal only if the lock still lists the session's hold. */
  private void confirm(Session session, long sentAt) {
    Hold hold = session.hold();
    if (hold != null && session.gainsFrom(sentAt) && !isListed(hold)) {
      // Meanwhile the hold may have been released, and its session lent to another one.
      if (session.hold() == hold) {
        session.revoke(new CoordException("lockNotHeld", "the lock was broken"));
      }
      session.renewalFailed(flight, "the lock has changed", 0);
    } else {
      session.renewed(flight, sentAt);
    }
  }

  private boolean isListed(Hold hold) {
    if (hold instanceof Lease) return true;  // only the end of its session breaks it
    if (hold instanceof Worker worker) {  // a break takes only a shard, and a silent poll may hold it back
      worker.accept(cluster.send(later, worker.request("GET")).json());
      return true;
    }
    try {
      Response response = cluster.send(later, hold.kind.lock("GET", hold.name()));
      boolean listed = response.json().objects("holders").stream()
          .anyMatch(each -> each.number("token") == hold.token());
      if (listed) hold.confirmed = response.revision();
      return listed;
    } catch (CoordException e) {
      if (e.is("lockNotFound", "noLeaderElected")) return false;
      throw e;
    }
  }
}
