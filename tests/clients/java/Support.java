package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** The base of the tests that need a member. ../java_test.py starts it, and sets the variables. */
@Timeout(60)
abstract class Support {
  static final LockOptions TRY = new LockOptions().maxWait(Duration.ZERO);

  final Client client = new Client();
  /** The test's own name for keys and locks. */
  String name;

  /** A call on a thread of its own. */
  record Task(Thread thread, CompletableFuture<Void> end) {
    void join() throws Exception {
      end.get();
    }

    <T extends Throwable> T failure(Class<T> type) {
      return assertInstanceOf(type, assertThrows(ExecutionException.class, end::get).getCause());
    }
  }

  @BeforeEach
  void chooseName(TestInfo test) {
    name = test.getTestMethod().orElseThrow().getName();
  }

  @AfterEach
  void closeClient() {
    client.close();
  }

  static Task start(Executable call) {
    var end = new CompletableFuture<Void>();
    Thread thread = startThread(() -> {
      try {
        call.execute();
        end.complete(null);
      } catch (Throwable e) {
        end.completeExceptionally(e);
      }
    });
    return new Task(thread, end);
  }

  /** A virtual thread, if the JDK has them. */
  private static Thread startThread(Runnable task) {
    try {
      return (Thread) Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, task);
    } catch (ReflectiveOperationException e) {
      var thread = new Thread(task);
      thread.setDaemon(true);
      thread.start();
      return thread;
    }
  }

  static CoordException fails(String code, Executable call) {
    CoordException error = assertThrows(CoordException.class, call);
    assertEquals(code, error.code(), error::toString);
    return error;
  }

  /** The test's timeout ends it. */
  static void eventually(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) Thread.sleep(20);
  }

  static void untilInterrupted() throws InterruptedException {
    Thread.sleep(Long.MAX_VALUE);
  }

  /** Swallows the interrupt, as a careless handler does. */
  static void awaitInterrupt() {
    assertThrows(InterruptedException.class, Support::untilInterrupted);
  }

  /** The loss replaces whatever the work has thrown, so this checks that too. */
  static void losing(Executable call) {
    Throwable cause = assertThrows(LockLostException.class, call).getCause();
    if (cause != null && !(cause instanceof InterruptedException)) throw new AssertionError(cause);
  }

  static String coordctl(String... arguments) throws IOException, InterruptedException {
    List<String> command = Stream.concat(Stream.of(System.getenv("COORDCTL")), Stream.of(arguments)).toList();
    Process process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    process.getOutputStream().close();
    String output = new String(process.getInputStream().readAllBytes());
    assertEquals(0, process.waitFor(), output);
    return output;
  }

  /** Sends a request as an operator. It works on an interrupted thread too. */
  static Json call(Request request) {
    var keeper = new Keeper(new Settings());
    var reply = new CompletableFuture<Json>();
    start(() -> reply.complete(new Store(keeper).read(request).json())).end().whenComplete((none, error) -> {
      keeper.close();
      // After a stall, a rival of this request may fail because the first attempt has applied.
      if (error instanceof CoordException known && known.outcome() == CoordException.Outcome.UNKNOWN) {
        reply.complete(null);
      } else if (error != null) {
        reply.completeExceptionally(error);
      }
    });
    return reply.join();
  }

  static void breakLock(Hold hold) {
    call(breaking(hold));
  }

  static Request breaking(Hold hold) {
    Request request = hold instanceof Shard shard
        ? new Request("DELETE", "/v1/groups/").with("name", hold.name()).with("shard", shard.number())
        : hold.kind.lock("DELETE", hold.name());
    return request.with("break", true).with("token", hold.token());
  }

  List<Json> waiters() {
    return call(Claim.Kind.LOCK.lock("GET", name)).objects("waiters");
  }

  static List<String> clientThreads() {
    return Thread.getAllStackTraces().keySet().stream().map(Thread::getName)
        .filter(each -> each.startsWith("coord-")).toList();
  }

  static long sockets() throws IOException {
    try (Stream<Path> all = Files.list(Path.of("/proc/self/fd"))) {
      return all.filter(each -> {
        try {
          return Files.readSymbolicLink(each).toString().startsWith("socket:");
        } catch (IOException e) {
          return false;
        }
      }).count();
    }
  }
}
