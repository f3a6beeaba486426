package jobs;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;

/** Jobs that record their steps until the file {@code resume} exists. */
public final class Steps {
  private Steps() {}

  /** Appends a line to the record. */
  public static void record(String line) {
    try {
      Files.writeString(Path.of("record"), line + "\n", StandardOpenOption.APPEND);
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  /** Records one step. */
  public static void take() {
    record("step");
  }

  /** Fails at an interrupt. */
  public static void work() {
    try {
      while (!Files.exists(Path.of("resume"))) {
        take();
        Thread.sleep(50);
      }
    } catch (InterruptedException interrupt) {
      throw new IllegalStateException(interrupt);
    }
  }
}
