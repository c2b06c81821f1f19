package coord;

/**
 * A lease that the client renews while its work runs. The keys of {@link Put#lease} end with it.
 *
 * <p>Its work is stopped like that of a lock, before the cluster deletes the keys. A lease excludes
 * nobody, so it guards no write, and its token is 0.
 */
public final class Lease extends Hold {
  private final String id;

  Lease(Claim claim) {
    super(claim, 0, null);
    id = claim.session.id;
  }

  /** {@return the lease's id, as coordctl prints it} */
  public String id() {
    return id;
  }

  /** Fails with {@code invalidArgument}, because a lease is no guard. */
  @Override
  public String guard() {
    throw new CoordException("invalidArgument", "a lease is no guard: attach a key with Put.lease");
  }
}
