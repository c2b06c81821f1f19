package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** The fullest pages of a member with default limits. ../java_test.py gives the JVM 32 MiB. */
final class SmallHeapTest extends Support {
  @Test
  void listsOfOrdinaryValuesArrive() {
    assertListed("large/", 6, 1, 1 << 20);
    assertListed("medium/", 30, 100, 2000);
    assertListed("small/", 110, 100, 1);
  }

  private void assertListed(String prefix, int writes, int keysEach, int size) {
    String value = "v".repeat(size);
    for (int from = 0; from < writes * keysEach; from += keysEach) {
      client.txn(new Txn().then(IntStream.range(from, from + keysEach)
          .mapToObj(i -> Txn.Op.put(prefix + i, value)).toArray(Txn.Op[]::new)));
    }
    assertEquals(writes * keysEach, client.list(Keys.prefix(prefix)).items().size());
  }
}
