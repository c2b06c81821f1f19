package coord;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;

/** Backoff for a refused certificate. A member may close the connection, so each retry could cost a handshake. */
final class Refusals {
  private static final long PAUSE_MAX = 5000;

  private record Refusal(CoordException error, SSLContext context, long since, long until) {}

  private final Tls tls;
  /** For each address, because a member that lags may refuse what the others accept. */
  private final Map<Endpoint, Refusal> latest = new ConcurrentHashMap<>();
  /** A certificate that has never worked ends each loop, so nothing repeats its refusal. */
  private volatile boolean hasWorked;

  Refusals(Tls tls) {
    this.tls = tls;
  }

  /** Repeats the address's refusal until the TLS files change. One request passes after each pause. */
  void check(Endpoint endpoint) {
    Refusal refusal = latest.get(endpoint);
    if (refusal == null) return;
    if (refusal.context != tls.get()) {
      latest.remove(endpoint, refusal);
      return;
    }
    long now = Clock.now();
    long until = now + Math.min(Math.max((now - refusal.since) / 4, Retries.PAUSE_MIN), PAUSE_MAX);
    var next = new Refusal(refusal.error, refusal.context, refusal.since, until);
    if (now < refusal.until || !latest.replace(endpoint, refusal, next)) {
      throw refusal.error.with(CoordException.Outcome.NOT_APPLIED);
    }
  }

  void accepted(Endpoint endpoint) {
    if (!hasWorked) hasWorked = true;
    latest.remove(endpoint);
  }

  void refused(Endpoint endpoint, CoordException error) {
    error.awaitsFile = true;
    long now = Clock.now();
    if (hasWorked) latest.putIfAbsent(endpoint, new Refusal(error, tls.get(), now, now + Retries.PAUSE_MIN));
  }
}
