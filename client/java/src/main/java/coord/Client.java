package coord;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;

/**
 * A client of one cluster. It is safe for all threads, and two threads exclude each other.
 *
 * <pre>{@code
 * try (var client = new Client()) {
 *   client.lock("reports", lock -> {
 *     client.put("report/latest", render());
 *   });
 * }
 * }</pre>
 *
 * <p>On the thread that runs the work, a write through this client has the guard of the innermost
 * exclusive hold. It fails with {@code staleToken} once that hold is lost.
 *
 * <p>A call is retried until the client's timeout, and a retried write applies once. A failure is
 * a {@link CoordException}. Calls that wait throw {@code InterruptedException} at an interrupt. The
 * others fail with the code {@code cancelled} and an outcome, and leave the thread interrupted.
 */
@SuppressWarnings("overloads")  // KotlinCalls says why no lambda is ambiguous
public final class Client implements AutoCloseable, KotlinCalls {
  private final Keeper keeper;
  private final Store store;
  private final Copy.Copies copies;

  /** Takes its settings from coordctl's variables. It connects at the first call. */
  public Client() {
    this(new Settings());
  }

  /** Takes these settings. Later changes to them have no effect. */
  public Client(Settings settings) {
    keeper = new Keeper(settings);
    store = new Store(keeper);
    copies = new Copy.Copies(keeper, store);
  }

  /** Runs the work under an exclusive lock, for which it waits without a limit. */
  public <E extends Exception> void lock(String name, Work<Hold, E> work)
      throws E, InterruptedException {
    lock(name, new LockOptions(), work);
  }

  /**
   * Waits for the lock, runs the work, and releases the lock when the work has ended.
   * The lock is not reentrant: a nested call for the same name fails at once with {@code lockBusy}.
   *
   * @throws LockLostException if the lock was lost, whatever the work has returned or thrown
   */
  public <E extends Exception> void lock(String name, LockOptions options, Work<Hold, E> work)
      throws E, InterruptedException {
    hold(Claim.Kind.LOCK, name, options, work);
  }

  /** Takes up to 64 locks in one step, so that such calls cannot deadlock. One token and one guard cover them all. */
  public <E extends Exception> void lock(List<String> names, Work<Hold, E> work) throws E, InterruptedException {
    lock(names, new LockOptions(), work);
  }

  /** Likewise, with options. */
  public <E extends Exception> void lock(List<String> names, LockOptions options, Work<Hold, E> work)
      throws E, InterruptedException {
    LockOptions terms = options.withNames(names);
    lock(names.get(0), terms, work);
  }

  /** Like {@link #lock}, and returns the work's value, unless the lock was lost. */
  public <H extends Hold, T, E extends Exception> T withLock(String name, ValueWork<H, T, E> work)
      throws E, InterruptedException {
    return withLock(name, new LockOptions(), work);
  }

  /** Likewise, with options. */
  public <H extends Hold, T, E extends Exception> T withLock(String name, LockOptions options,
      ValueWork<H, T, E> work) throws E, InterruptedException {
    return withLock(List.of(name), options, work);
  }

  /** Likewise, with several names. */
  public <H extends Hold, T, E extends Exception> T withLock(List<String> names, LockOptions options,
      ValueWork<H, T, E> work) throws E, InterruptedException {
    Objects.requireNonNull(work);
    var value = new AtomicReference<T>();
    this.<E>lock(names, options, hold -> value.set(work.run(hold)));
    return value.get();
  }

  /** Runs the work if the lock is free, and returns whether it did. A nested call fails as in {@link #lock}. */
  public <E extends Exception> boolean tryLock(String name, Work<Hold, E> work) throws E, InterruptedException {
    return tryLock(name, new LockOptions(), work);
  }

  /** Likewise, with options. It waits only if they have a {@code maxWait}. */
  public <E extends Exception> boolean tryLock(String name, LockOptions options, Work<Hold, E> work)
      throws E, InterruptedException {
    return tryLock(List.of(name), options, work);
  }

  /** Likewise, with several names, of which it takes all or none. */
  public <E extends Exception> boolean tryLock(List<String> names, LockOptions options, Work<Hold, E> work)
      throws E, InterruptedException {
    Objects.requireNonNull(work);
    LockOptions terms = (options.maxWait == Clock.NEVER ? options.maxWait(Duration.ZERO) : options).withNames(names);
    try (var claim = new Claim(keeper, Claim.Kind.LOCK, names.get(0), terms)) {
      Json grant;
      try {
        grant = claim.acquire();
      } catch (CoordException e) {
        if (e.is("lockBusy") && !claim.blocksItself) return false;
        throw e;
      }
      new Holder(claim).run(new Hold(claim, grant), work);
      return true;
    }
  }

  /** Leads once, as {@link #lock} holds a lock, and publishes the value meanwhile. */
  public <E extends Exception> void campaign(String name, String value, LockOptions options,
      Work<Hold, E> work) throws E, InterruptedException {
    hold(Claim.Kind.ELECTION, name, options.with("value", Objects.requireNonNull(value)), work);
  }

  /** Leads with the default options. */
  public <E extends Exception> void lead(String name, String value, Work<Hold, E> work)
      throws E, InterruptedException {
    lead(name, value, new Lead(), work);
  }

  /**
   * Runs the work while this process leads, and campaigns again after each loss and any outage.
   * It resigns and returns when the work returns by itself, or when the client is closed.
   */
  public <E extends Exception> void lead(String name, String value, Lead options,
      Work<Hold, E> work) throws E, InterruptedException {
    Lead terms = options.with("value", Objects.requireNonNull(value));
    new Lead.Loop<>(keeper, name, terms, Objects.requireNonNull(work)).run();
  }

  /**
   * Runs the work unless the job's run is done. It returns only once the cluster has recorded the
   * run as done. Work that throws, is stopped or ends on an interrupted thread has failed.
   *
   * @return whether this call did the work
   * @throws LockLostException if the attempt was lost, so that the next caller repeats it
   */
  public <E extends Exception> boolean runOnce(String name, Job job, Work<Job.Run, E> work)
      throws E, InterruptedException {
    Objects.requireNonNull(work);
    try (var claim = new Claim(keeper, Claim.Kind.JOB, name, job)) {
      Json grant = claim.acquire();
      if (!grant.has("token")) {
        Json run = grant.object("run");
        if (run.text("outcome").equals("done")) return false;
        throw new CoordException("runFailed", "the run \"" + run.text("id") + "\" of \"" + name
            + "\" has the outcome " + run.text("outcome") + ", and allows no second attempt");
      }
      var run = new Job.Run(claim, grant);
      run.stopAt = Clock.now() + job.maxTime;
      new Holder(claim).run(run, work);
      return true;
    }
  }

  /** Publishes the value in a group without shards, with the default options. */
  public void join(String group, String value) throws InterruptedException {
    join(group, value, new Join());
  }

  /** Publishes the value in a group without shards, until the client is closed or the thread is interrupted. */
  public void join(String group, String value, Join options) throws InterruptedException {
    new Join.Loop(keeper, group, value, 0, options, shard -> {}).run();
  }

  /** Works on shards with the default options. */
  public <E extends Exception> void join(String group, String value, int shards, Work<Shard, E> work)
      throws E, InterruptedException {
    join(group, value, shards, new Join(), work);
  }

  /**
   * Is a worker of the group, and publishes the value, such as its address. It runs the work on a
   * thread for each shard that it gets, and joins again after a lost session and any outage.
   *
   * <p>It leaves when the client is closed, when this thread is interrupted, and at a failure. It
   * then waits for all work before it returns or throws.
   */
  public <E extends Exception> void join(String group, String value, int shards, Join options,
      Work<Shard, E> work) throws E, InterruptedException {
    if (shards < 1) throw new CoordException("invalidArgument", "a work needs at least one shard");
    new Join.Loop(keeper, group, value, shards, options, Objects.requireNonNull(work)).run();
  }

  /** {@return a view of a group, which need not exist yet} It waits only if the client has none of that group. */
  public Group group(String name) throws InterruptedException {
    return new Group(copies, name);
  }

  /** {@return a local copy of the keys with this prefix} It waits for the first copy, through any outage. */
  public View view(String prefix) throws InterruptedException {
    return copies.open(prefix);
  }

  /**
   * Runs the work while the client renews a new lease, and then revokes the lease.
   *
   * @throws LockLostException if the lease was lost, whatever the work has returned or thrown
   */
  public <E extends Exception> void lease(Duration ttl, Work<Lease, E> work) throws E, InterruptedException {
    Objects.requireNonNull(work);
    try (var claim = new Claim(keeper, Claim.Kind.LEASE, "lease", new LockOptions().ttl(ttl))) {
      claim.open();
      new Holder(claim).run(new Lease(claim), work);
    }
  }

  /** {@return the election's current leader, if it has one} */
  public Optional<LeaderWatch.Leader> leader(String name) {
    return observe(name).read();
  }

  /** {@return a watch of the election's leader} */
  public LeaderWatch observe(String name) {
    return new LeaderWatch(keeper, store, Objects.requireNonNull(name));
  }

  /** {@return the key, if it exists} */
  public Optional<KeyValue> get(String key) {
    return get(key, new Read());
  }

  /** {@return the key, if it exists, with the consistency of the options} */
  public Optional<KeyValue> get(String key, Read options) {
    return store.list(Keys.of(key), options).items().stream().findFirst();
  }

  /** {@return all the keys at one revision} Each page has the client's timeout. */
  public Listing list(Keys keys) {
    return store.list(keys);
  }

  /** {@return the keys at one revision, with the limit and the consistency of the options} */
  public Listing list(Keys keys, Read options) {
    return store.list(keys, options);
  }

  /** Sets a key, and returns the write's revision. */
  public long put(String key, String value, Put... options) {
    return put(key, Request.utf8(value), options);
  }

  /** Sets a key to these bytes, and returns the write's revision. */
  public long put(String key, byte[] value, Put... options) {
    Map<String, Object> arguments = Put.arguments(options);
    String guard = (String) arguments.remove("guard");
    Request request = Store.request("PUT", Keys.of(key)).with(arguments);
    return store.write(request.body(value.clone()), guard).number("revision");
  }

  /** Sets a key if it has the expected value, or with null if it is absent. Returns whether so. */
  public boolean cas(String key, String expected, String value, Put... options) {
    return txn(Txn.cas(key, expected, value, options)).succeeded();
  }

  /** Adds to a key's decimal value, keeps its expiry, and returns the sum. A missing key counts as 0. */
  public long increment(String key, long by, Put... options) {
    return txn(Txn.increment(key, by, options)).results().get(0).number();
  }

  /** Deletes keys, and returns their number. */
  public long delete(Keys keys) {
    return store.delete(keys, null);
  }

  /** Deletes keys while the lock is held, and returns their number. */
  public long delete(Keys keys, Hold held) {
    return store.delete(keys, held.guard());
  }

  /** Deletes keys without the guard that an enclosing hold implies, and returns their number. */
  public long deleteUnguarded(Keys keys) {
    return store.delete(keys, Nesting.UNGUARDED);
  }

  /** Runs a transaction. */
  public Txn.Result txn(Txn txn) {
    return Txn.Result.of(store.write(txn.request(), txn.chosenGuard()));
  }

  /** {@return a watch of the changes after a revision, such as that of a listing or a write} */
  public Watch watch(Keys keys, long afterRevision) {
    return new Watch(keeper, Objects.requireNonNull(keys), afterRevision);
  }

  /**
   * Stops all work, waits for it, and ends the client's threads and sockets.
   *
   * <p>The work has the client's timeout to return, and its lock is then released. Meanwhile it can
   * write, once it has cleared its interrupt. The lock of work that takes longer is lost, and left
   * to expire. The releases have one more timeout.
   *
   * <p>Inside a work, it waits only for the other works. That work is stopped too, and then has the
   * client's timeout to return. The client ends in the background after its release.
   */
  @Override
  public void close() {
    keeper.close();
  }

  private <E extends Exception> void hold(Claim.Kind kind, String name, LockOptions options,
      Work<Hold, E> work) throws E, InterruptedException {
    Objects.requireNonNull(work);
    try (var claim = new Claim(keeper, kind, name, options)) {
      Json grant = claim.acquire();
      new Holder(claim).run(new Hold(claim, grant), work);
    }
  }

  /**
   * The code that runs under a lock, on the caller's thread. It must end once {@link Hold#isStopped}.
   *
   * @param <H> what it holds
   * @param <E> the checked exception that it may throw, and that the call passes on
   */
  @FunctionalInterface
  public interface Work<H extends Hold, E extends Exception> extends Block<H> {
    /** Does the work. Anything that it has started must have ended when it returns. */
    void run(H hold) throws E, InterruptedException;
  }

  /**
   * The code that runs under {@link #withLock}, as a {@link Work} does.
   *
   * @param <H> always {@link Hold}; it is a parameter for the sake of {@link KotlinCalls}
   * @param <T> what it returns
   * @param <E> the checked exception that it may throw, and that the call passes on
   */
  @FunctionalInterface
  public interface ValueWork<H extends Hold, T, E extends Exception> extends ValueBlock<T> {
    /** Does the work, and returns its value. */
    T call(H hold) throws E, InterruptedException;

    @Override
    @SuppressWarnings("unchecked")
    default T run(Hold hold) throws E, InterruptedException {
      return call((H) hold);
    }
  }

  /**
   * The keys of a range at one revision.
   *
   * @param revision the revision that was read, after which a watch can continue
   * @param items the keys, in ascending order
   */
  public record Listing(long revision, List<KeyValue> items) {}
}
