package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import org.junit.jupiter.api.Test;

/** A service on a cluster from coordctl init. It has only COORDCTL_LOGIN, with a file from coordctl user add. */
final class BillingTest extends Support {
  @Test
  void theLoginFileGivesTheRightsOfItsUserAndNoMore() throws Exception {
    try (var billing = new Client(new Settings().timeout(Duration.ofSeconds(20)))) {
      billing.lock("billing/run", lock -> billing.put("billing/total", "7"));
      assertEquals("7", billing.get("billing/total").orElseThrow().value());
      fails("permissionDenied", () -> billing.get("payroll/total"));
    }
  }
}
