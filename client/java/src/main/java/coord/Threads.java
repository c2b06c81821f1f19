package coord;

import java.util.Set;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** All threads of one client. They are daemons, and those of the pools end when they are idle. */
final class Threads {
  private static final System.Logger LOG = System.getLogger("coord");

  private final Set<Thread> all = ConcurrentHashMap.newKeySet();
  private final ThreadPoolExecutor workers =
      pool("worker", 0, Integer.MAX_VALUE, new SynchronousQueue<>(), (task, pool) -> task.run());
  private final ThreadPoolExecutor closers =
      pool("closer", 8, 8, new LinkedBlockingQueue<>(), new ThreadPoolExecutor.DiscardPolicy());
  /** A handler that blocks stops only this thread, and further messages are dropped. */
  private final ThreadPoolExecutor logger =
      pool("log", 1, 1, new ArrayBlockingQueue<>(100), new ThreadPoolExecutor.DiscardPolicy());

  /** Starts the task at once. After the client is closed, the caller runs it. */
  void run(Runnable task) {
    workers.execute(task);
  }

  /** Queues a task that ends a session, and may have to wait out an outage. */
  void runCloser(Runnable task) {
    closers.execute(task);
  }

  void warn(String message, Throwable cause) {
    try {
      logger.execute(() -> LOG.log(System.Logger.Level.WARNING, message, cause));
    } catch (OutOfMemoryError ignored) {
      // No thread could start, and the caller may be stopping work.
    }
  }

  Thread create(String role, Runnable task) {
    var thread = new Thread(null, task, "coord-" + role, 0, false);
    thread.setDaemon(true);
    thread.setPriority(Thread.NORM_PRIORITY);
    thread.setContextClassLoader(Threads.class.getClassLoader());
    all.removeIf(each -> each.getState() == Thread.State.TERMINATED);
    all.add(thread);
    return thread;
  }

  void finishClosers(long millis) throws InterruptedException {
    closers.shutdown();
    closers.awaitTermination(millis, TimeUnit.MILLISECONDS);
  }

  /** Waits only briefly, because nothing can end a DNS lookup, a log handler or a callback. */
  void close() throws InterruptedException {
    closers.shutdownNow();
    workers.shutdown();
    logger.shutdown();
    long deadline = Clock.now() + 2000;
    for (Thread thread : all) {
      if (thread != Thread.currentThread()) thread.join(Math.max(1, deadline - Clock.now()));
    }
  }

  private ThreadPoolExecutor pool(String role, int core, int max, BlockingQueue<Runnable> queue,
      RejectedExecutionHandler onRejection) {
    var pool = new ThreadPoolExecutor(
        core, max, 20, TimeUnit.SECONDS, queue, task -> create(role, task), onRejection);
    pool.allowCoreThreadTimeOut(true);
    return pool;
  }
}
