package ringfence;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.grpc.Metadata;
import java.io.IOException;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Follows a file with a bearer token. Without a file, it has the login's token, or none. */
final class TokenFile {
  private static final Logger LOG = LoggerFactory.getLogger(TokenFile.class);
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private final Path file;
  private String token;
  private long readAt = System.nanoTime();

  TokenFile(Path file) {
    this.file = file;
    token = read();
  }

  /** Reads a PEM or token file, which an editor may have saved with a BOM or as UTF-16. */
  static String text(Path file) {
    // The error below quotes the path, and would put a private key into the logs.
    Settings.require(
        !String.valueOf(file).contains("-----BEGIN"),
        "the TLS settings take the path of a file, not its contents");
    try {
      byte[] bytes = file == null ? new byte[0] : Files.readAllBytes(file);
      return new String(bytes, charset(bytes)).replaceFirst("^\\x{feff}", "").strip();
    } catch (IOException error) {
      throw new IllegalArgumentException("can't read " + file + ": " + error, error);
    }
  }

  /** UTF-16 if the bytes begin with its byte-order mark, and otherwise UTF-8. */
  static Charset charset(byte[] bytes) {
    return bytes.length > 1 && (bytes[0] & bytes[1] & 0xfe) == 0xfe ? UTF_16 : UTF_8;
  }

  private String read() {
    String text = text(file);
    Settings.require(
        file == null || text.matches("[!-~]+"), file + " must hold one token and nothing else");
    return text;
  }

  synchronized String current() {
    return System.nanoTime() - readAt < TimeUnit.SECONDS.toNanos(1) ? token : reload();
  }

  synchronized String reload() {
    readAt = System.nanoTime();
    try {
      token = file == null ? token : read();
    } catch (IllegalArgumentException error) {
      LOG.warn("keeping the last token: {}", error.getMessage());
    }
    return token;
  }

  synchronized void set(String given) {
    token = given;
  }

  Metadata headers() {
    var headers = new Metadata();
    String bearer = current();
    if (!bearer.isEmpty()) {
      headers.put(AUTHORIZATION, "Bearer " + bearer);
    }
    return headers;
  }
}
