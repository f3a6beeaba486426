package ringfence;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.interfaces.RSAKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Follows the PEM files of TLS. Without a CA, connections are plain. */
final class TlsFiles {
  private static final Logger LOG = LoggerFactory.getLogger(TlsFiles.class);
  private static final Pattern KEY =
      Pattern.compile("-BEGIN (RSA |EC )?PRIVATE KEY-+([\\w+/=\\s]+)-+END");

  private final Path ca;
  private final Path cert;
  private final Path key;
  private List<String> texts;
  private ChannelCredentials credentials = InsecureChannelCredentials.create();

  TlsFiles(Path ca, Path cert, Path key) {
    this.ca = ca;
    this.cert = cert;
    this.key = key;
    load();
  }

  /** Returns the same object until the files change. */
  ChannelCredentials current() {
    try {
      load();
    } catch (IllegalArgumentException error) {
      LOG.warn("keeping the last TLS files: {}", error.getMessage());
    }
    return credentials;
  }

  private void load() {
    if (ca == null) {
      return;
    }
    var now = List.of(TokenFile.text(ca), TokenFile.text(cert), TokenFile.text(key));
    if (now.equals(texts)) {
      return;
    }
    texts = now;
    try {
      certificates(ca, now.get(0));
      var tls =
          TlsChannelCredentials.newBuilder()
              .trustManager(new ByteArrayInputStream(now.get(0).getBytes(UTF_8)));
      if (cert != null) {
        tls.keyManager(identity(certificates(cert, now.get(1)), now.get(2)));
      }
      credentials = tls.build();
    } catch (GeneralSecurityException | IOException error) {
      throw new IllegalArgumentException(key + " isn't the key of " + cert + ": " + error, error);
    }
  }

  private static Certificate[] certificates(Path file, String text) {
    Settings.require(text.contains("BEGIN CERTIFICATE"), file + " holds no PEM certificate");
    try {
      var pem = new ByteArrayInputStream(text.getBytes(UTF_8));
      return CertificateFactory.getInstance("X.509")
          .generateCertificates(pem)
          .toArray(Certificate[]::new);
    } catch (GeneralSecurityException error) {
      throw new IllegalArgumentException(file + " holds an invalid certificate: " + error, error);
    }
  }

  private KeyManager[] identity(Certificate[] chain, String text)
      throws GeneralSecurityException, IOException {
    Matcher pem = KEY.matcher(text);
    Settings.require(pem.find(), key + " holds no unencrypted PEM key");
    byte[] der = Base64.getMimeDecoder().decode(pem.group(2));
    PublicKey publicKey = chain[0].getPublicKey();
    var spec = new PKCS8EncodedKeySpec(pem.group(1) == null ? der : toPkcs8(der, publicKey));
    PrivateKey privateKey = KeyFactory.getInstance(publicKey.getAlgorithm()).generatePrivate(spec);
    Settings.require(isPair(privateKey, publicKey), key + " isn't the key of " + cert);
    var store = KeyStore.getInstance("JKS");
    store.load(null, null);
    store.setKeyEntry("client", privateKey, new char[0], chain);
    var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, new char[0]);
    return factory.getKeyManagers();
  }

  /** Java accepts any key, also the old one beside a certificate that was just renewed. */
  private static boolean isPair(PrivateKey privateKey, PublicKey publicKey)
      throws GeneralSecurityException {
    if (privateKey instanceof RSAKey secret && publicKey instanceof RSAKey known) {
      return secret.getModulus().equals(known.getModulus());
    }
    String algorithm = publicKey.getAlgorithm();
    var signature = Signature.getInstance(algorithm.equals("EC") ? "SHA256withECDSA" : algorithm);
    signature.initSign(privateKey);
    signature.update(publicKey.getEncoded());
    final byte[] signed = signature.sign();
    signature.initVerify(publicKey);
    signature.update(publicKey.getEncoded());
    return signature.verify(signed);
  }

  /** Java reads only PKCS #8: a version, the public key's algorithm, and the traditional key. */
  private static byte[] toPkcs8(byte[] traditional, PublicKey publicKey) {
    byte[] info = publicKey.getEncoded();
    int start = 2 + (info[1] < 0 ? info[1] & 0x7f : 0);
    var body = new ByteArrayOutputStream();
    body.writeBytes(tagged(0x02, new byte[1]));
    body.write(info, start, 2 + info[start + 1]);
    body.writeBytes(tagged(0x04, traditional));
    return tagged(0x30, body.toByteArray());
  }

  private static byte[] tagged(int tag, byte[] content) {
    var der = new ByteArrayOutputStream();
    der.write(tag);
    if (content.length > 0xff) {
      der.write(0x82);
      der.write(content.length >> 8);
    } else if (content.length > 0x7f) {
      der.write(0x81);
    }
    der.write(content.length);
    der.writeBytes(content);
    return der.toByteArray();
  }
}
