package coord;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.InputStream;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Large and endless responses. ../java_test.py gives the JVM 256 MiB, and the member its highest limits. */
final class MemoryTest extends Support {
  private static final String MEMBER = "HTTP/1.1 200 OK\r\nCoord-Cluster: 1\r\n";

  @Test
  void theLargestValueAndTheWidestRevisionArrive() throws InterruptedException {
    var escaped = new byte[8_000_000];
    long revision = client.put(name, escaped);
    assertArrayEquals(escaped, client.get(name).orElseThrow().bytes());
    assertArrayEquals(escaped, client.watch(Keys.of(name), revision - 1).next().get(0).item().bytes());
    for (int from = 0; from < 10_000; from += 2500) {
      revision = client.txn(new Txn().then(IntStream.range(from, from + 2500)
          .mapToObj(i -> Txn.Op.put(name + "/" + i, "")).toArray(Txn.Op[]::new))).revision();
    }
    assertEquals(10_000, client.list(Keys.prefix(name + "/")).items().size());
    client.delete(Keys.prefix(name + "/"));
    assertEquals(10_000, client.watch(Keys.prefix(name + "/"), revision).next().size());
  }

  @Test
  void aStrangersBodyIsLeftUnread() throws IOException {
    for (String framing : List.of("\r\n", "Content-Length: 99999999\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n")) {
      var stream = new Endless("HTTP/1.1 200 OK\r\n" + framing, "1\r\nx\r\n");
      assertEquals("close", new Response.Reader(stream).read(0).header("connection"));
      assertTrue(stream.at < 40_000, framing);
    }
  }

  @Test
  void endlessBodiesFailAlsoSideBySide() throws Exception {
    for (String head : List.of("\r\n", "Content-Length: 2000000000\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n")) {
      var body = "400\r\n" + "x".repeat(1024) + "\r\n";
      var go = new CompletableFuture<Void>();
      List<Task> readers = IntStream.range(0, 8).mapToObj(i -> start(() -> {
        go.get();
        new Response.Reader(new Endless(MEMBER + head, body)).read(0);
      })).toList();
      go.complete(null);
      readers.forEach(each -> assertTrue(each.failure(IOException.class).getMessage().contains("-Xmx")));
    }
    assertThrows(IOException.class, () -> new Response.Reader(new Endless("", "HTTP/1.1 100 \r\n\r\n")).read(0));
    assertEquals(50_000_000, read(50_000_000, "", "x").body().length);  // the failures have kept nothing
  }

  @Test
  void jsonThatWouldFillTheHeapIsRefused() throws IOException {
    for (String[] parts : new String[][] {{"[", "{},"}, {"[", "{\"a\":[]},"}, {"\"\\u20ac", "x"}, {"1", "0"}}) {
      assertTrue(fails("internal", read(50_000_000, parts[0], parts[1])::json).getMessage().contains("-Xmx"));
    }
  }

  private static Response read(int size, String start, String unit) throws IOException {
    return new Response.Reader(new Endless(MEMBER + "Content-Length: " + size + "\r\n\r\n" + start, unit)).read(0);
  }

  /** A start, and then one unit again and again. */
  private static final class Endless extends InputStream {
    long at;
    private final byte[] start;
    private final byte[] unit;

    Endless(String start, String unit) {
      this.start = start.getBytes(ISO_8859_1);
      this.unit = unit.getBytes(ISO_8859_1);
    }

    @Override
    public int read() {
      long index = at++;
      return index < start.length ? start[(int) index] : unit[(int) ((index - start.length) % unit.length)];
    }
  }
}
