package coord;

import static java.nio.charset.StandardCharsets.UTF_8;

import coord.CoordException.Outcome;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** The TLS context from PEM files that may change, such as a login file. The last good one outlasts a replacement. */
final class Tls {
  /** In a file that has lost its line breaks, the key would follow, and an error would show it. */
  private static final Pattern ENDPOINTS = Pattern.compile("(?im)^[\\uFEFF \\t]*endpoints[ \\t]*[=:](?!.*-----)(.*)");
  private static final Pattern CERTIFICATE = Pattern.compile("-----BEGIN CERTIFICATE-----([^-]*)");
  private static final Pattern KEY =
      Pattern.compile("-----BEGIN (RSA |EC )?PRIVATE KEY-----([A-Za-z0-9+/=\\s]*)-----END");

  private final List<String> files;
  private final Threads threads;
  private List<String> contents;
  private SSLContext context;

  /** An empty path means the system's CAs, or no client certificate. */
  Tls(String ca, String certificate, String key, Threads threads) {
    files = List.of(ca, certificate, key);
    this.threads = threads;
    context();
  }

  synchronized SSLContext context() {
    try {
      List<String> now = List.of(read(files.get(0)), read(files.get(1)), read(files.get(2)));
      if (!now.equals(contents)) {
        contents = now;
        context = build(now.get(0), now.get(1), now.get(2));
      }
    } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
      String message = "cannot use the TLS files " + String.join(" ", new LinkedHashSet<>(files)).strip() + ": " + e;
      if (context == null) throw new CoordException("tls", Outcome.NOT_APPLIED, message, e);
      threads.warn(message + "; the last good ones stay in use", null);
    }
    return context;
  }

  /** Returns the value of a login file's line of endpoints. */
  static String endpointsOf(String login) {
    try {
      Matcher line = ENDPOINTS.matcher(read(login));
      String list = line.find() ? line.group(1).replaceAll("[,;\"'\\s]+", " ").strip() : "";
      if (!list.isEmpty()) return list.replace(' ', ',');
    } catch (IOException e) {
      throw new CoordException("tls", Outcome.NOT_APPLIED, "cannot read the login file " + login + ": " + e, e);
    }
    throw new CoordException("invalidArgument",
        "the login file " + login + " has no endpoints: it needs \"endpoints = HOST:PORT,...\" on a line of its own, "
        + "in UTF-8");
  }

  private static String read(String file) throws IOException {
    return file.isEmpty() ? "" : new String(Files.readAllBytes(Path.of(file)), UTF_8);
  }

  private SSLContext build(String ca, String certificate, String key)
      throws IOException, GeneralSecurityException {
    KeyStore trusted = null;
    if (!files.get(0).isEmpty()) {
      trusted = emptyStore();
      for (Certificate each : certificates(ca)) {
        trusted.setCertificateEntry("ca" + trusted.size(), each);
      }
    }
    var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(trusted);
    KeyManager[] identity = null;
    if (!files.get(1).isEmpty() || !files.get(2).isEmpty()) {
      char[] password = "in memory only".toCharArray();
      KeyStore store = emptyStore();
      store.setEntry("client", keyWithChain(key, certificates(certificate)), new KeyStore.PasswordProtection(password));
      var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
      keys.init(store, password);
      identity = keys.getKeyManagers();
    }
    SSLContext built = SSLContext.getInstance("TLS");
    built.init(identity, trust.getTrustManagers(), null);
    return built;
  }

  private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    return store;
  }

  private static List<X509Certificate> certificates(String pem) throws GeneralSecurityException {
    var all = new ArrayList<X509Certificate>();
    for (Matcher block = CERTIFICATE.matcher(pem); block.find();) {
      var der = new ByteArrayInputStream(Base64.getMimeDecoder().decode(block.group(1)));
      all.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der));
    }
    if (all.isEmpty()) throw new GeneralSecurityException("no certificate in PEM format");
    return all;
  }

  /** A login file has the key's certificate among CAs, in any order. */
  private static KeyStore.PrivateKeyEntry keyWithChain(String pem, List<X509Certificate> all)
      throws GeneralSecurityException {
    Matcher block = KEY.matcher(pem);
    if (!block.find()) throw new GeneralSecurityException("no unencrypted key in PEM format");
    var failure = new GeneralSecurityException("no certificate belongs to the key");
    for (X509Certificate each : all) {
      try {
        return new KeyStore.PrivateKeyEntry(privateKey(block, each.getPublicKey()), chainOf(each, all));
      } catch (GeneralSecurityException e) {
        failure.addSuppressed(e);
      }
    }
    throw failure;
  }

  /** A key store refuses a chain in which a certificate is not followed by its issuer. */
  private static Certificate[] chainOf(X509Certificate own, List<X509Certificate> all) {
    var chain = new ArrayList<>(List.of(own));
    for (int i = 0; i < chain.size(); i++) {
      var issuer = chain.get(i).getIssuerX500Principal();
      all.stream().filter(each -> each.getSubjectX500Principal().equals(issuer) && !chain.contains(each))
          .findFirst().ifPresent(chain::add);
    }
    return chain.toArray(Certificate[]::new);
  }

  private static PrivateKey privateKey(Matcher block, PublicKey owner) throws GeneralSecurityException {
    byte[] der = Base64.getMimeDecoder().decode(block.group(2));
    if (block.group(1) != null) der = toPkcs8(der, owner.getEncoded());
    String algorithm = owner.getAlgorithm();
    PrivateKey key = KeyFactory.getInstance(algorithm).generatePrivate(new PKCS8EncodedKeySpec(der));
    // The JDK accepts a key of another certificate, and then fails each handshake.
    Signature proof = Signature.getInstance(switch (algorithm) {
      case "RSA" -> "SHA256withRSA";
      case "EC" -> "SHA256withECDSA";
      default -> algorithm;
    });
    proof.initSign(key);
    byte[] signature = proof.sign();
    proof.initVerify(owner);
    if (!proof.verify(signature)) throw new GeneralSecurityException("the key is another one's");
    return key;
  }

  /** The JDK reads only PKCS #8 (RFC 5208). Its algorithm is the public key's first field. */
  private static byte[] toPkcs8(byte[] key, byte[] publicKey) {
    int start = 2 + (publicKey[1] < 0 ? publicKey[1] & 0x7f : 0);
    byte[] algorithm = Arrays.copyOfRange(publicKey, start, start + 2 + publicKey[start + 1]);
    var fields = new ByteArrayOutputStream();
    fields.writeBytes(new byte[] {0x02, 1, 0});  // version 0
    fields.writeBytes(algorithm);
    fields.writeBytes(tagged(0x04, key));
    return tagged(0x30, fields.toByteArray());
  }

  private static byte[] tagged(int tag, byte[] content) {
    var der = new ByteArrayOutputStream();
    der.write(tag);
    if (content.length > 0x7f) der.write(content.length > 0xff ? 0x82 : 0x81);
    if (content.length > 0xff) der.write(content.length >> 8);
    der.write(content.length);
    der.writeBytes(content);
    return der.toByteArray();
  }
}
