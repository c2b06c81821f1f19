package coord;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;

/**
 * The holds whose work runs on one thread, of any client.
 *
 * <p>It interrupts the thread for them, takes those interrupts back, and chooses the guard of the
 * thread's writes. Other threads inherit nothing, because a pool's thread outlives the work.
 */
final class Nesting {
  /** In place of a guard: the write has none, not even an implied one. */
  static final String UNGUARDED = "";
  private static final ThreadLocal<Nesting> OF_THREAD = new ThreadLocal<>();

  /** Whether the thread is in a write, whose end a repeated interrupt awaits. */
  volatile boolean writing;
  private final Thread thread = Thread.currentThread();
  /** Outermost first. Only the work's thread changes it, and so reads it without the monitor. */
  private final List<Hold> working = new ArrayList<>();
  private final Set<Hold> raised = new HashSet<>();
  /** Whether somebody else had interrupted the thread first. That interrupt stays. */
  private boolean foreign;

  private Nesting() {}

  /** Returns that of the current thread, which is empty outside any work. */
  static Nesting current() {
    Nesting nesting = OF_THREAD.get();
    return nesting != null ? nesting : new Nesting();
  }

  /** Called on the work's thread, before the work. */
  synchronized void enter(Hold hold) {
    OF_THREAD.set(this);
    working.add(hold);
    // An outer hold was stopped between the grant and now.
    if (!raised.isEmpty() && thread.isInterrupted()) hold.stopFromOutside();
  }

  /** Called on the work's thread, after the work. Returns whether it was interrupted for this hold. */
  synchronized boolean exit(Hold hold) {
    working.remove(hold);
    if (working.isEmpty()) OF_THREAD.remove();
    if (!raised.remove(hold)) return false;
    if (foreign || !raised.isEmpty()) {
      thread.interrupt();  // the work may have consumed an interrupt that was not only its own
    } else {
      Thread.interrupted();
    }
    return true;
  }

  /**
   * Stops the holds inside this one, and interrupts the thread. May block, because an interrupt
   * closes the channel in which the thread waits.
   */
  synchronized void raise(Hold hold) {
    int depth = working.indexOf(hold);
    if (depth < 0) return;
    if (raised.isEmpty()) foreign = thread.isInterrupted();
    raised.add(hold);
    working.subList(depth + 1, working.size()).forEach(Hold::stopFromOutside);
    thread.interrupt();
  }

  /** Afterwards the first interrupt of a stopped hold has arrived, even if another thread has raised it. */
  synchronized void raiseOnce(Hold hold) {
    if (hold.stopped() != null && !raised.contains(hold)) raise(hold);
  }

  /** Returns that client's innermost hold, or null. */
  Hold innermost(Keeper keeper) {
    return working.stream().filter(each -> each.keeper == keeper).reduce((outer, inner) -> inner).orElse(null);
  }

  /** Whether the claim could wait forever, because a hold around this work has one of its names. */
  boolean blocks(Claim claim) {
    int permits = claim.terms.count("permits");
    for (String name : claim.terms.names(claim.name)) {
      int taken = Stream.iterate(innermost(claim.keeper), Objects::nonNull, each -> each.outer)
          .filter(each -> each.kind.sharesNamesWith(claim.kind) && each.terms.names(each.name()).contains(name))
          .mapToInt(each -> each.terms.count("take")).sum();
      if (taken > 0 && taken + claim.terms.count("take") > permits) return true;
    }
    return false;
  }

  /** Work that has swallowed the interrupt of a loss must start no further work. */
  void throwIfLost(Keeper keeper) throws InterruptedException {
    Hold enclosing = innermost(keeper);
    if (enclosing == null || !isLost(enclosing)) return;
    Thread.interrupted();
    throw new InterruptedException("an enclosing hold is lost");
  }

  /**
   * Returns the guard of the client's innermost exclusive hold, or UNGUARDED. A write has only one
   * guard, so the cluster cannot check the outer holds, and their loss fails the write here.
   */
  String impliedGuard(Keeper keeper) {
    Hold hold = innermost(keeper);
    while (hold != null && (hold instanceof Lease || !hold.terms.impliesGuard())) hold = hold.outer;
    if (hold == null) return UNGUARDED;
    if (!isLost(hold)) return hold.guard();
    throw new CoordException("staleToken", hold.describe() + ", or a hold around it, is lost");
  }

  /** If so, the interrupt has arrived. One that came later would pass for somebody else's. */
  private boolean isLost(Hold hold) {
    if (hold.isHeld()) return false;
    working.forEach(Hold::isStopped);
    return true;
  }
}
