package coord;

import coord.Client.Listing;
import coord.CoordException.Outcome;
import java.util.ArrayList;
import java.util.List;

/** The calls for keys. An interrupt fails one with "cancelled", which can state its outcome. */
final class Store {
  private final Keeper keeper;
  private final Cluster cluster;
  /** It also opens the sessions of writes, which must not wait for those of a burst of claims. */
  private final Call.Lane lane = new Call.Lane(64);
  /** Writes in progress, each of which needs a session. */
  private final Call.Lane writers = new Call.Lane(32);

  Store(Keeper keeper) {
    this.keeper = keeper;
    cluster = keeper.cluster;
  }

  static Request request(String method, Keys keys) {
    return new Request(method, "/v1/kv/").with(keys.arguments);
  }

  Response read(Request request) {
    try {
      return new Call(cluster, lane, request).run(Clock.now() + cluster.timeout);
    } catch (InterruptedException e) {
      throw interrupted(Outcome.NOT_APPLIED, e);
    }
  }

  Listing list(Keys keys) {
    return list(keys, new Read());
  }

  /** The cursor keeps all pages at the first one's revision. */
  Listing list(Keys keys, Read options) {
    var items = new ArrayList<KeyValue>();
    Json page = null;
    do {
      Request request = request("GET", keys).with("cursor", page == null ? null : page.text("cursor"))
          .with("consistency", options.consistency);
      boolean isRange = keys.arguments.size() > 1;
      if (isRange && options.limit < Integer.MAX_VALUE) request.with("limit", options.limit - items.size());
      request.bare = !isRange;
      try {
        Response response = read(request);
        if (!isRange) return new Listing(response.revision(), List.of(response.item(keys.arguments.get("key"))));
        page = response.json();
      } catch (CoordException e) {
        if (e.is("notFound")) return new Listing(e.revision, List.of());
        throw e;
      }
      page.objects("items").forEach(each -> items.add(new KeyValue(each)));
    } while (page.flag("more") && items.size() < options.limit);
    return new Listing(page.number("revision"), List.copyOf(items));
  }

  /** A null guard means the implied one. */
  Json write(Request request, String guard) {
    Nesting nesting = Nesting.current();
    nesting.writing = true;
    try {
      String chosen = guard != null ? guard : nesting.impliedGuard(keeper);
      return writeOnce(chosen.equals(Nesting.UNGUARDED) ? request : request.with("guard", chosen));
    } finally {
      nesting.writing = false;
    }
  }

  long delete(Keys keys, String guard) {
    return write(new Request("DELETE", "/v1/kv/").with(keys.toDelete()), guard).number("deleted");
  }

  /** Numbers the write in a session that it has to itself, so that its attempts apply once. */
  private Json writeOnce(Request request) {
    long deadline = Clock.now() + cluster.timeout;
    Call call = null;
    try {
      writers.enter(deadline);
      Session session = null;
      try {
        session = keeper.sessions.take(keeper.defaultTtl, lane, deadline, () -> false);
        call = new Call(cluster, lane, request.numbered(session));
        return call.run(deadline).json();
      } catch (CoordException e) {
        if (session != null && e.endedSession()) session.lose(e);
        throw e;
      } finally {
        // An attempt that is still on its way cannot apply after the session's next number.
        if (session != null) keeper.sessions.reuse(session);
        writers.leave();
      }
    } catch (InterruptedException e) {
      throw interrupted(call == null ? Outcome.NOT_APPLIED : call.outcome(), e);
    }
  }

  private static CoordException interrupted(Outcome outcome, InterruptedException cause) {
    Thread.currentThread().interrupt();
    return new CoordException("cancelled", outcome, "the thread was interrupted", cause);
  }
}
