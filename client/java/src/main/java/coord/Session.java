package coord;

/**
 * A session, with its local deadline and the state of its renewals.
 *
 * <p>One claim or one write uses it at a time. Its monitor never covers anything that blocks.
 */
final class Session {
  final String id;
  /** The TTL that was asked for. The cluster may have raised it. */
  final long askedTtl;
  final Timers timers;
  volatile long idleSince;
  private final Race race;
  private long deadline;
  private long newestSentAt;
  private long number;
  private String lastFailure = "no response";
  private CoordException loss;
  private Hold hold;
  private volatile boolean revoked;

  Session(Cluster cluster, long askedTtl, Response opened) {
    Json reply = opened.json();
    id = idOf(reply);
    this.askedTtl = askedTtl;
    timers = new Timers(reply.number("ttl_ms"));
    race = new Race(cluster);
    newestSentAt = opened.sentAt();
    deadline = newestSentAt + timers.validFor();
  }

  static String idOf(Json opened) {
    return Long.toUnsignedString(Long.parseUnsignedLong(opened.text("id")));
  }

  synchronized String nextNumber() {
    return id + "/" + ++number;
  }

  Request closing() {
    return closing(id);
  }

  static Request closing(String id) {
    return new Request("DELETE", "/v1/sessions/" + id);
  }

  synchronized Hold hold() {
    return hold;
  }

  synchronized void hold(Hold held) {
    hold = held;
  }

  /** Returns null while the session is valid. It reads the clock, and a loss is final. */
  CoordException loss() {
    String why;
    Hold held;
    synchronized (this) {
      if (loss != null || Clock.now() < deadline) return loss;
      why = lastFailure;
      held = hold;
    }
    CoordException cause = lose(new CoordException("sessionExpired", "no renewal succeeded in time: " + why));
    if (held != null) held.keeper.cluster.noteOutage();
    return cause;
  }

  /** Returns the first cause. */
  CoordException lose(CoordException cause) {
    Hold held;
    synchronized (this) {
      if (loss != null) return loss;
      loss = cause;
      held = hold;
    }
    if (held != null) held.lose(cause);
    return cause;
  }

  /** Loses it because the cluster has ended the session or its grant. */
  void revoke(CoordException cause) {
    revoked = true;
    lose(cause);
  }

  /**
   * Whether closing it would skip the delay of a lost hold that the cluster still lists. After a
   * break or a kill the delay runs anyway, and the next holder waits for the close.
   */
  boolean mustExpire(Terms<?> terms) {
    return terms.arguments.containsKey("delay") && loss() != null && !revoked;
  }

  /** Whether its renewals are on time, so that new work would not start just before a loss. */
  synchronized boolean isFresh() {
    return loss == null && deadline - Clock.now() > timers.ttl() / 3;
  }

  /** Returns the renewal that is due now, or null. */
  synchronized Race.Flight startRenewal(long now) {
    long renewAfter = timers.renewAfter(hold != null);
    long rivalAfter = timers.rivalAfter(hold != null);
    long dueAt = !race.hasStarted() ? newestSentAt + renewAfter
        : race.dueAt(race.addressesInFlight() < 3 ? rivalAfter : renewAfter);
    if (now < dueAt) return null;
    newestSentAt = now;
    return race.start(now, rivalAfter);
  }

  /** Whether a renewal that was sent then would still move the deadline on. */
  synchronized boolean gainsFrom(long sentAt) {
    return loss == null && Clock.now() < deadline && sentAt + timers.validFor() > deadline;
  }

  synchronized void renewed(Race.Flight flight, long sentAt) {
    if (!gainsFrom(sentAt)) {
      race.failed(flight, 0);
      return;
    }
    deadline = sentAt + timers.validFor();
    lastFailure = "no response";
    race.won(flight);
  }

  synchronized void renewalFailed(Race.Flight flight, String why, long pause) {
    lastFailure = why;
    race.failed(flight, pause);
  }

  /** The timers of the holder's protocol (client/holders.md) for one TTL, in milliseconds. */
  record Timers(long ttl) {
    long validFor() {
      return ttl * 5 / 6;
    }

    long renewAfter(boolean holding) {
      return ttl / 4 - (holding ? noticeTime() : 0);
    }

    long noticeTime() {
      return Math.max(ttl / 14, Math.min(750, ttl / 8));
    }

    long rivalAfter(boolean holding) {
      return Math.max(250, Math.min(renewAfter(holding) / 2, 5000));
    }

    long giveUpAfter() {
      return Math.min(validFor(), 30_000);
    }

    static long retryPause() {
      return Clock.jittered(100);
    }
  }
}
