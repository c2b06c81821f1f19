package coord;

import static java.nio.charset.StandardCharsets.UTF_8;

import coord.CoordException.Outcome;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.Principal;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.interfaces.RSAKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509KeyManager;

/** The TLS context from PEM files that may change, such as a login file. The last good one outlasts a replacement. */
final class Tls implements Supplier<SSLContext> {
  private static final Pattern END_LINE = Pattern.compile("(?m)^[ \\t]*-----END");
  private static final Pattern BASE64 = Pattern.compile("[A-Za-z0-9+/=\\s]{64,}");
  private static final Pattern CERTIFICATE = Pattern.compile("-----BEGIN (TRUSTED )?CERTIFICATE-----([^-]*)");
  private static final Pattern KEY =
      Pattern.compile("-----BEGIN (RSA |EC )?PRIVATE KEY-----([A-Za-z0-9+/=\\s]*)-----END");
  /** The tag of a subject alternative name (RFC 5280). */
  private static final int DNS_NAME = 2;

  private final List<String> files;
  private final Threads threads;
  private List<String> contents;
  private SSLContext context;
  /** The cause of the latest reading's failure, which is logged only once. */
  private String warning;

  /** An empty path means the system's CAs, or no client certificate. */
  Tls(String ca, String certificate, String key, Threads threads) {
    files = List.of(ca, certificate, key);
    this.threads = threads;
    context();
  }

  @Override
  public SSLContext get() {
    return context();
  }

  boolean hasCertificate() {
    return !files.get(1).isEmpty();
  }

  /** Reads the files. It returns the same object until their contents change. */
  synchronized SSLContext context() {
    try {
      // A login file is read once, so that its key and its certificate are of the same version.
      var now = new ArrayList<String>();
      for (String each : files) now.add(files.indexOf(each) < now.size() ? now.get(files.indexOf(each)) : read(each));
      warning = null;
      if (!now.equals(contents)) {
        contents = now;
        context = build(now.get(0), now.get(1), now.get(2));
      }
    } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
      String message = "cannot use the TLS files " + String.join(" ", new LinkedHashSet<>(files)).strip() + ": " + e;
      if (context == null) throw new CoordException("tls", Outcome.NOT_APPLIED, message, e);
      if (!message.equals(warning)) threads.warn(message + "; the last good ones stay in use", null);
      warning = message;
    }
    return context;
  }

  /** Throws unless the certificate has exactly this DNS name, or a wildcard for its first label. */
  static void requireName(X509Certificate certificate, String host) throws SSLException {
    String wildcard = host.replaceFirst("^[^.]+(?=\\..+\\.)", "*");
    try {
      for (List<?> each : Objects.requireNonNullElse(certificate.getSubjectAlternativeNames(), List.<List<?>>of())) {
        String name = each.get(0).equals(DNS_NAME) ? (String) each.get(1) : "";
        if (name.equalsIgnoreCase(host) || name.equalsIgnoreCase(wildcard)) return;
      }
    } catch (GeneralSecurityException e) {
      throw new SSLException(e);
    }
    throw new SSLException("the certificate is not for " + host);
  }

  static String read(String file) throws IOException {
    String text = file.isEmpty() ? "" : new String(Files.readAllBytes(Path.of(file)), UTF_8);
    if (text.contains("\0")) throw new IOException(file + " must be PEM text in UTF-8, not UTF-16 or DER");
    if (text.contains("-----END") && !END_LINE.matcher(text).find()) {
      throw new IOException(file + " is damaged: its line breaks are missing");
    }
    if (BASE64.matcher(text).matches()) throw new IOException(file + " is in base64, so decode it with base64 -d");
    return text;
  }

  private SSLContext build(String ca, String certificate, String key)
      throws IOException, GeneralSecurityException {
    KeyStore trusted = null;
    if (!files.get(0).isEmpty()) {
      trusted = KeyStore.getInstance(KeyStore.getDefaultType());
      trusted.load(null, null);
      for (Certificate each : certificates(ca, false)) {
        trusted.setCertificateEntry("ca" + trusted.size(), each);
      }
    }
    var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(trusted);
    KeyManager[] identity = null;
    if (!files.get(1).isEmpty() || !files.get(2).isEmpty()) {
      identity = new KeyManager[] {keyWithChain(key, certificates(certificate, true))};
    }
    SSLContext built = SSLContext.getInstance("TLS");
    built.init(identity, trust.getTrustManagers(), null);
    return built;
  }

  /** A TRUSTED CERTIFICATE is no CA, because its settings, which the JDK cannot read, may reject it. */
  private static List<X509Certificate> certificates(String pem, boolean own) throws GeneralSecurityException {
    var all = new ArrayList<X509Certificate>();
    for (Matcher block = CERTIFICATE.matcher(pem); block.find();) {
      if (block.group(1) != null && !own) continue;
      var der = new ByteArrayInputStream(Base64.getMimeDecoder().decode(block.group(2)));
      all.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der));
    }
    if (!all.isEmpty()) return all;
    throw new GeneralSecurityException("no certificate in PEM format"
        + (pem.contains("BEGIN TRUSTED") ? ": convert a TRUSTED CERTIFICATE with openssl x509" : ""));
  }

  /** A login file has the key's certificate among CAs, in any order. */
  private static OwnKey keyWithChain(String pem, List<X509Certificate> all) throws GeneralSecurityException {
    Matcher block = KEY.matcher(pem);
    if (!block.find()) throw new GeneralSecurityException("no unencrypted key in PEM format");
    var failure = new GeneralSecurityException("no certificate belongs to the key");
    for (X509Certificate each : all) {
      try {
        return new OwnKey(privateKey(block, each.getPublicKey()), chainOf(each, all));
      } catch (GeneralSecurityException e) {
        failure.addSuppressed(e);
      }
    }
    throw failure;
  }

  /** Leaves out the rest of a bundle, which may exceed a handshake's limit. An old and a new CA may share a name. */
  private static X509Certificate[] chainOf(X509Certificate own, List<X509Certificate> all) {
    var chain = new ArrayList<>(List.of(own));
    for (int i = 0; i < chain.size(); i++) {
      var issuer = chain.get(i).getIssuerX500Principal();
      for (X509Certificate each : all) {
        if (each.getSubjectX500Principal().equals(issuer) && !chain.contains(each)) chain.add(each);
      }
    }
    return chain.toArray(X509Certificate[]::new);
  }

  private static PrivateKey privateKey(Matcher block, PublicKey owner) throws GeneralSecurityException {
    byte[] der = Base64.getMimeDecoder().decode(block.group(2));
    if (block.group(1) != null) der = toPkcs8(der, owner.getEncoded());
    String algorithm = owner.getAlgorithm();
    PrivateKey key = KeyFactory.getInstance(algorithm).generatePrivate(new PKCS8EncodedKeySpec(der));
    // The JDK accepts a key of another certificate, and then fails each handshake.
    if (!isPair(key, owner)) throw new GeneralSecurityException("the key is another one's");
    return key;
  }

  private static boolean isPair(PrivateKey key, PublicKey owner) throws GeneralSecurityException {
    if (key instanceof RSAKey rsa) return rsa.getModulus().equals(((RSAKey) owner).getModulus());
    Signature proof = Signature.getInstance(key.getAlgorithm().equals("EC") ? "SHA256withECDSA" : key.getAlgorithm());
    proof.initSign(key);
    proof.update((byte) 0);  // Java 17 verifies no empty message with Ed25519
    byte[] signature = proof.sign();
    proof.initVerify(owner);
    proof.update((byte) 0);
    return proof.verify(signature);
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

  /** Always offers the certificate. The JDK withholds one of an unknown CA, so the member could not name that cause. */
  private record OwnKey(PrivateKey key, X509Certificate[] chain) implements X509KeyManager {
    @Override
    public String chooseClientAlias(String[] types, Principal[] issuers, Socket socket) {
      return "own";
    }

    @Override
    public X509Certificate[] getCertificateChain(String alias) {
      return chain;
    }

    @Override
    public PrivateKey getPrivateKey(String alias) {
      return key;
    }

    @Override
    public String[] getClientAliases(String type, Principal[] issuers) {
      return new String[] {"own"};
    }

    @Override
    public String chooseServerAlias(String type, Principal[] issuers, Socket socket) {
      return null;
    }

    @Override
    public String[] getServerAliases(String type, Principal[] issuers) {
      return null;
    }
  }
}
