package ringfence;

import java.io.FileInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;

/**
 * A user, and the file with its password. No message quotes the path, because that may be the
 * password itself, given by mistake.
 */
record PasswordFile(String user, Path path) {
  /** Far more than the longest password, in any encoding. */
  private static final int BYTES_MAX = 1 << 16;

  private static final String NOT_TEXT =
      "the password's file is neither UTF-8, nor UTF-16 with a byte-order mark; save it as UTF-8";

  /** Returns the password as {@code ringfence login} reads it. */
  String read() {
    String password = text().replaceAll("\\A\\x{feff}+|[\\r\\n]+\\z", "");
    Settings.require(!password.contains("\0"), NOT_TEXT);
    Settings.require(!password.isEmpty(), "the password's file is empty");
    return password;
  }

  private String text() {
    try {
      var kind = Files.readAttributes(path, BasicFileAttributes.class);
      Settings.require(
          kind.isRegularFile() && kind.size() <= BYTES_MAX,
          "the password's file must be a small regular file, because the client reads it again");
      byte[] bytes;
      // Unlike a channel, this stream neither fails at an interrupt nor hides later ones.
      try (var input = new FileInputStream(path.toFile())) {
        bytes = input.readAllBytes();
      }
      return TokenFile.charset(bytes).newDecoder().decode(ByteBuffer.wrap(bytes)).toString();
    } catch (CharacterCodingException error) {
      throw new IllegalArgumentException(NOT_TEXT);
    } catch (IOException error) {
      String why = Files.exists(path) ? "check its permissions" : "there is no such file";
      throw new IllegalArgumentException("the password's file can't be read: " + why);
    }
  }
}
