package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** TLS and logins. The working directory has the authorities "ca" and "other". */
final class SecuredTest extends Support {
  private static final Path CA = Path.of("ca/ca.crt");

  @TempDir
  Path folder;

  @Test
  void aCertificateOrAContextSelectsTheUser() {
    put(anonymous().tlsCa(CA).tlsCertificate(Path.of("ca/app.crt"), Path.of("ca/app.key")));
    put(anonymous().sslContext(new Tls("ca/ca.crt", "ca/app.crt", "ca/app.key", new Threads()).context()));
    fails("unauthenticated", () -> put(anonymous().tlsCa(CA)));
    fails("tls", () -> put(anonymous().tlsCa(CA).tlsCertificate(Path.of("other/app.crt"), Path.of("other/app.key"))));
  }

  @Test
  void keysInTheOlderFormatsAreRead() {
    for (String kind : List.of("rsa", "ec")) new Tls("", kind + ".crt", kind + ".key", new Threads());
    fails("tls", () -> new Tls("", "ca/app.crt", "ec.key", new Threads()));
  }

  @Test
  void aWrongAuthorityOrNameIsRefused() {
    fails("tls", () -> put(anonymous()));
    fails("tls", () -> put(anonymous().tls()));
    fails("tls", () -> put(new Settings().tlsCa(Path.of("other/ca.crt"))));
    fails("tls", () -> put(new Settings().tlsCa(folder.resolve("missing"))));
    String port = System.getenv("COORDCTL_ENDPOINTS").split(":")[1];
    fails("tls", () -> put(new Settings().endpoints("localhost:" + port)));
  }

  @Test
  void theLastGoodFilesOutlastAReplacement() throws Exception {
    Path certificate = Files.copy(Path.of("ca/app.crt"), folder.resolve("crt"));
    Path key = Files.copy(Path.of("ca/app.key"), folder.resolve("key"));
    var tls = new Tls("", certificate.toString(), key.toString(), new Threads());
    SSLContext first = tls.context();
    Files.delete(key);
    assertSame(first, tls.context());
    Files.copy(Path.of("other/app.key"), key);
    assertSame(first, tls.context());
    Files.writeString(certificate, Files.readString(Path.of("other/app.crt")));
    assertNotSame(first, tls.context());
  }

  @Test
  void aNewPasswordIsReadFromItsFile() throws Exception {
    Path file = Files.writeString(folder.resolve("password"), "first\n");
    call(new Request("POST", "/v1/users").json(Map.of("name", "ada", "password", "first")));
    call(new Request("PUT", "/v1/users/ada/roles/admin"));
    fails("unauthenticated", () -> put(new Settings().password("ada", "wrong")));
    try (var ada = new Client(new Settings().passwordFile("ada", file))) {
      ada.lock(name, lock -> {
        call(new Request("PUT", "/v1/users/ada/password").json(Map.of("password", "second")));
        Task write = start(() -> ada.put(name, "", Put.guard(lock)));
        Thread.sleep(300);  // usually a login is refused meanwhile
        Files.writeString(file, "second");
        write.join();
      });
    }
  }

  @Test
  void aNewTokenIsReadFromItsFile() throws Exception {
    String valid = coordctl("login").strip();
    put(new Settings().token(valid));
    Path file = Files.writeString(folder.resolve("token"), "old");
    try (var renewed = new Client(new Settings().tokenFile(file))) {
      fails("unauthenticated", () -> renewed.get(name));
      Files.writeString(file, valid + "\n");
      assertEquals(2, renewed.increment(name, 1));
    }
    Files.writeString(file, valid + " lent");
    var lent = new Settings(Map.of("COORDCTL_TOKEN", "lent", "COORDCTL_TOKEN_UPDATES", file.toString()));
    put(lent.endpoints(System.getenv("COORDCTL_ENDPOINTS")).tlsCa(CA));
  }

  private static Settings anonymous() {
    return new Settings(Map.of("COORDCTL_TIMEOUT", "20s")).endpoints(System.getenv("COORDCTL_ENDPOINTS"));
  }

  private void put(Settings settings) {
    try (var other = new Client(settings)) {
      other.put(name, "1");
    }
  }
}
