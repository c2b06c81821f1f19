package coord;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;

/** What only Java's builder can say about a login file. ../rules/login_files.py has the rules of all clients. */
final class LoginFilesTest extends Support {
  @Test
  void aContextReplacesTheVariablesFileAndIsRefusedBesideOneInCode() throws IOException {
    Path file = Files.writeString(Path.of("uncertified.pem"), "endpoints = " + System.getenv("COORDCTL_ENDPOINTS")
        + "\n" + Files.readString(Path.of("ca/app.key")) + Files.readString(Path.of("ca/ca.crt")));
    SSLContext context = new Tls("ca/ca.crt", "ca/app.crt", "ca/app.key", new Threads()).context();
    var variables = Map.of("COORDCTL_LOGIN", file.toString(), "COORDCTL_TIMEOUT", "20s");
    try (var other = new Client(new Settings(variables).sslContext(context))) {
      other.put(name, "");
    }
    Settings both = new Settings().sslContext(context).login(file);
    assertTrue(fails("invalidArgument", () -> new Client(both)).getMessage().contains("both"));
  }
}
