package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import org.junit.jupiter.api.Test;

/** A service on a cluster from coordctl init. It has only COORDCTL_LOGIN, with a file from coordctl user add. */
final class BillingTest extends Support {
  @Test
  void revisionsAndTokensThatStartFromTheClockKeepEveryDigit() throws Exception {
    String key = "billing/large";
    try (var billing = new Client(new Settings().timeout(Duration.ofSeconds(20)))) {
      billing.lock(key, lock -> {
        long revision = billing.put(key, "1");
        assertTrue(lock.token() > 1L << 40 && revision > lock.token());
        assertEquals(revision, billing.get(key).orElseThrow().modRevision());
        billing.txn(new Txn().when(Txn.Compare.modRevision(key, "=", revision)).then(Txn.Op.put(key, "2")));
        assertEquals("2", billing.watch(Keys.of(key), revision).next().get(0).item().value());
      });
    }
  }
}
