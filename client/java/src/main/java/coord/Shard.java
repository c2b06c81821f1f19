package coord;

/**
 * A shard of a group, while its work runs on a thread of its own.
 *
 * <p>The client also stops the work when the shard is wanted back, or the worker is leaving. The
 * shard is then held until the work returns, so the work can clear its interrupt and save its progress.
 */
public final class Shard extends Hold {
  private final Grant grant;

  /** Called on the work's thread, for each run of the work. */
  Shard(Worker worker, Grant grant) {
    super(worker.claim, grant.token, worker.outer);
    this.grant = grant;
  }

  /** {@return the shard's number, from 0} */
  public int number() {
    return grant.number;
  }

  @Override
  public String guard() {
    return "shard:" + name() + ":" + number() + ":" + token();
  }

  @Override
  CoordException loss() {
    return grant.loss != null ? grant.loss : super.loss();
  }

  /** The session's hold is the worker. */
  @Override
  void attach(Hold held) {}

  @Override
  String describe() {
    return "shard " + number() + " of " + super.describe();
  }
}
