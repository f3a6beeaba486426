package ringfence;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** Reads the tables that the tests of all languages share. */
final class SharedTable {
  private static final String FOLDER = "tests/data/jobs";

  private SharedTable() {}

  static List<List<String>> rows(String name) throws IOException {
    // Maven and the scripts start the tests in different directories.
    Path root = Path.of("").toAbsolutePath();
    while (!Files.exists(root.resolve(FOLDER)) && root.getParent() != null) {
      root = root.getParent();
    }
    var rows =
        Files.readAllLines(root.resolve(FOLDER).resolve(name)).stream()
            .filter(line -> !line.startsWith("#"))
            .map(line -> List.of(line.split("\t")))
            .toList();
    assertTrue(rows.size() > 1);
    return rows;
  }
}
