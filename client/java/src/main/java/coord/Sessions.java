package coord;

import coord.CoordException.Outcome;
import java.io.FileInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Deque;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.function.BooleanSupplier;

/** Lends each claim and each write a session of its own, and ends those that are not used again. */
final class Sessions {
  private static final int IDLE_MAX = 64;
  private static final long IDLE_FOR = 30_000;
  private static final String HOST = hostName();
  private static final long PID = ProcessHandle.current().pid();

  /** Those that the keeper renews. */
  final Set<Session> live = ConcurrentHashMap.newKeySet();
  private final Deque<Session> idle = new ConcurrentLinkedDeque<>();
  private final Cluster cluster;
  private final Runnable onOpened;

  Sessions(Cluster cluster, Runnable onOpened) {
    this.cluster = cluster;
    this.onOpened = onOpened;
  }

  Session take(long ttl, Call.Lane lane, long deadline, BooleanSupplier closing)
      throws InterruptedException {
    for (Session each : idle) {
      if (each.askedTtl == ttl && each.isFresh() && idle.remove(each)) return each;
    }
    var request = new Request("POST", "/v1/sessions").with("ttl_ms", ttl).with("name", cluster.name)
        .with("host", HOST).with("pid", PID);
    var call = new Call(cluster, lane, request);
    // A rival opens a second session, whose expiry the cluster would report as a loss.
    call.onSurplus = opened -> cluster.threads.runCloser(() -> insist(Session.closing(Session.idOf(opened.json()))));
    try {
      var session = new Session(cluster, ttl, call.run(deadline, closing));
      live.add(session);
      onOpened.run();
      return session;
    } catch (CoordException e) {
      throw e.with(Outcome.NOT_APPLIED);  // an unknown session holds nothing, and expires
    }
  }

  /** Takes back a session that holds nothing, and has no request for a lock on its way. */
  void reuse(Session session) {
    if (idle.size() >= IDLE_MAX) {
      end(session);
    } else {
      session.idleSince = Clock.now();
      idle.push(session);
    }
  }

  /** Lets the session expire, which starts its lock's delay. */
  void abandon(Session session) {
    live.remove(session);
  }

  /** Closes the session in the background. That releases its lock and withdraws its wait, without a delay. */
  void end(Session session) {
    abandon(session);
    cluster.threads.runCloser(() -> insist(session.closing()));
  }

  /** Ends the sessions that have been idle for long at that time, or are lost. */
  void trim(long now) {
    for (Session each : idle) {
      boolean old = now > each.idleSince + IDLE_FOR || each.loss() != null;
      if (old && idle.remove(each)) end(each);
    }
  }

  /** Returns null if it is unknown. InetAddress would ask DNS, which may hang. */
  private static String hostName() {
    try (var file = new FileInputStream("/proc/sys/kernel/hostname")) {
      return new String(file.readAllBytes(), StandardCharsets.UTF_8).strip();
    } catch (IOException e) {
      return System.getenv().getOrDefault("HOSTNAME", System.getenv("COMPUTERNAME"));
    }
  }

  /** An outage does not count against the TTL, so a lock would outlast it. */
  private void insist(Request request) {
    try {
      while (true) {
        try {
          new Call(cluster, null, request).run(Clock.now() + cluster.timeout);
          return;
        } catch (CoordException e) {
          if (e.endedSession() || !e.isTemporary(true)) return;
          Thread.sleep(Session.Timers.retryPause());
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();  // the client is closed
    }
  }
}
