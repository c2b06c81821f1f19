package coord;

import coord.CoordException.Outcome;

/**
 * The lock, leadership or attempt was lost before its release, so somebody else may have it.
 *
 * <p>The work may have run, in part or whole. The cause is what it threw, if anything. The code is
 * {@code lockNotHeld} after a break or a refused report, and otherwise {@code sessionExpired}.
 */
public final class LockLostException extends CoordException {
  private static final long serialVersionUID = 1;

  LockLostException(String name, CoordException loss, Throwable failure) {
    super(loss.is("lockNotHeld", "staleToken") ? "lockNotHeld" : "sessionExpired", Outcome.UNKNOWN,
        "lost \"" + name + "\": " + loss.getMessage(), failure);
  }
}
