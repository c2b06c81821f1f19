package coord;

import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Login files. write_login_files of ../package_tests.py has made the folders good and bad. */
final class LoginFilesTest extends Support {
  private static final String MEMBER = System.getenv("COORDCTL_ENDPOINTS");
  private static final String ELSEWHERE = System.getenv("OPEN_MEMBER");
  private static final Path LOGIN = Path.of("good/clean");
  private static final Path CA = Path.of("ca/ca.crt");
  private static final Path CERTIFICATE = Path.of("ca/app.crt");
  private static final Path KEY = Path.of("ca/app.key");

  @Test
  void aLoginFileIsAllThatAProgramNeeds() {
    put(variables("LOGIN=" + LOGIN, "ENDPOINTS=", "TLS_CERT=", "TLS=false"));
    put(variables().login(LOGIN));
  }

  @Test
  void aFileThatCannotLogInIsNamedWithTheCause() {
    Map.of("missing", "NoSuchFile", "good", "directory", "bad/key", "no unencrypted key",
        "bad/certificate", "no certificate", "bad/own", "no certificate .* key").forEach((file, cause) -> {
          for (Settings each : List.of(variables().login(Path.of(file)), variables("LOGIN=" + file))) {
            refused("tls", file + ": .*" + cause, () -> new Client(each));
            refused("tls", file + ": .*" + cause, () -> new Client(each.endpoints(MEMBER)));
          }
        });
    refused("invalidArgument", "empty", () -> variables().login(Path.of("")));
    put(variables("LOGIN=", "ENDPOINTS=" + MEMBER, "TLS_CA=" + CA).tlsCertificate(CERTIFICATE, KEY));
  }

  @Test
  void noErrorShowsTheKey() throws IOException {
    refused("invalidArgument", "line of its own", () -> new Client(variables("LOGIN=bad/lines")));
    Settings content = variables("LOGIN=" + Files.readString(LOGIN));
    refused("invalidArgument", "not its content", () -> new Client(content));
    refused("invalidArgument", "not its content", () -> new Client(content.endpoints(MEMBER)));
  }

  @Test
  void aFileWithoutEndpointsNeedsThemFromElsewhere() throws IOException {
    for (Path file : List.of(Path.of("bad/endpoints"), changed(" ", "ca"))) {
      refused("invalidArgument", file + " .*endpoints", () -> new Client(new Settings().login(file)));
      put(variables().endpoints(MEMBER).login(file));
      put(variables("LOGIN=" + file, "ENDPOINTS=" + MEMBER));
    }
  }

  @Test
  void aLoginInCodeIgnoresTheVariables() {
    put(variables("LOGIN=missing", "ENDPOINTS=" + ELSEWHERE, "TLS=maybe", "TLS_CA=other/ca.crt",
        "TLS_CERT=other/app.crt", "USER=root", "PASSWORD=wrong", "TOKEN=wrong").login(LOGIN));
    refused("invalidArgument", "timeout", () -> new Client(variables("TIMEOUT=x").login(LOGIN)));
  }

  @Test
  void endpointsACaAndAPasswordOverrideThoseOfTheFile() throws IOException {
    Path file = changed(ELSEWHERE, "other");
    fails("tls", () -> put(variables().login(file).endpoints(MEMBER)));
    put(variables().login(file).endpoints(MEMBER).tlsCa(CA));
    put(variables().endpoints(MEMBER).tlsCa(CA).login(file));
    put(variables("LOGIN=" + file).endpoints(MEMBER).tlsCa(CA));
    put(variables("LOGIN=" + file, "ENDPOINTS=" + MEMBER, "TLS_CA=" + CA));
    put(variables("LOGIN=" + LOGIN).password("root", "secret"));
    fails("unauthenticated", () -> put(variables().password("root", "wrong").login(LOGIN)));
    fails("unauthenticated", () -> put(variables("LOGIN=" + LOGIN, "TOKEN=wrong")));
  }

  @Test
  void aCertificateInCodeReplacesTheVariablesAndOneBesideTheLoginIsRefused() {
    SSLContext context = new Tls(CA.toString(), CERTIFICATE.toString(), KEY.toString(), new Threads()).context();
    fails("unauthenticated",
        () -> put(variables("LOGIN=" + LOGIN).tlsCertificate(Path.of("ca/n1.crt"), Path.of("ca/n1.key"))));
    put(variables("LOGIN=bad/own", "TLS_CERT=missing").tlsCertificate(CERTIFICATE, KEY));
    put(variables("LOGIN=bad/own").sslContext(context));
    for (Settings each : List.of(variables().login(LOGIN).tlsCertificate(CERTIFICATE, KEY),
        variables().tlsCertificate(CERTIFICATE, KEY).login(LOGIN), variables().login(LOGIN).sslContext(context),
        variables("LOGIN=" + LOGIN, "TLS_CERT=" + CERTIFICATE, "TLS_KEY=" + KEY))) {
      refused("invalidArgument", "both", () -> new Client(each));
    }
  }

  @Test
  void newConnectionsUseTheRenewedFileOrTheLastGoodOne() throws IOException {
    Path file = changed(MEMBER, "other");
    try (var renewed = new Client(variables().login(file))) {
      fails("tls", () -> renewed.put(name, ""));
      changed(MEMBER, "ca");
      renewed.put(name, "");
    }
    var tls = new Tls(file.toString(), file.toString(), file.toString(), new Threads());
    SSLContext good = tls.context();
    Files.writeString(file, Files.readString(file).substring(0, (int) Files.size(file) - 200));
    assertSame(good, tls.context());
  }

  /** The login file with these endpoints, and that authority's certificate. */
  private static Path changed(String endpoints, String authority) throws IOException {
    return Files.writeString(Path.of("changed"), "endpoints = " + endpoints + "\n" + Files.readString(KEY)
        + Files.readString(CERTIFICATE) + Files.readString(Path.of(authority, "ca.crt")));
  }

  private static Settings variables(String... assignments) {
    var all = new HashMap<>(Map.of("COORDCTL_TIMEOUT", "20s"));
    for (String each : assignments) all.put("COORDCTL_" + each.split("=")[0], each.split("=", 2)[1]);
    return new Settings(all);
  }

  private static void refused(String code, String pattern, Executable call) {
    String message = fails(code, call).getMessage();
    assertTrue(message.matches(".*" + pattern + ".*"), message);
  }

  private static void put(Settings settings) {
    try (var other = new Client(settings)) {
      other.put("login", "");
    }
  }
}
