package coord;

import java.util.Optional;

/** Follows an election's leader. It is for one thread at a time, and needs no closing. */
public final class LeaderWatch {
  private final Keeper keeper;
  private final Store store;
  private final String name;
  private long revision;
  /** Null before the first result. */
  private Optional<Leader> last;

  LeaderWatch(Keeper keeper, Store store, String name) {
    this.keeper = keeper;
    this.store = store;
    this.name = name;
  }

  /**
   * Returns the current leader at the first call, and then waits for another one or for none.
   * It waits through outages, and may skip a leader that has already been replaced.
   */
  public Optional<Leader> next() throws InterruptedException {
    while (true) {
      try {
        Optional<Leader> leader = read();
        if (!leader.equals(last)) {
          last = leader;
          return leader;
        }
        new Watch(keeper, Keys.of("_coord/election/" + name), revision).next();
      } catch (CoordException e) {
        if (Thread.interrupted()) throw new InterruptedException();
        if (!e.is("compacted") && !e.isTemporary(last != null)) throw e;
        keeper.pauseAfter(e, "to observe \"" + name + "\"", Session.Timers.retryPause());
      }
    }
  }

  Optional<Leader> read() {
    try {
      Response response = store.read(Claim.Kind.ELECTION.lock("GET", name));
      Json election = response.json();
      revision = response.revision();
      return election.objects("holders").stream().findFirst()
          .map(holder -> new Leader(election.text("value"), holder.number("token")));
    } catch (CoordException e) {
      if (!e.is("noLeaderElected")) throw e;
      revision = e.revision;
      return Optional.empty();
    }
  }

  /**
   * The leader of an election.
   *
   * @param value what it has published, such as its address
   * @param token the fencing token of its leadership
   */
  public record Leader(String value, long token) {}
}
