package ringfence.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import ringfence.Ringfence;
import ringfence.v1.Common.Claim;
import ringfence.v1.LockGrpc;
import ringfence.v1.LockOuterClass.LockDescribeRequest;
import ringfence.v1.LockOuterClass.LockForceReleaseRequest;

/** A real server of one member, on a free port and with empty data, that has faults on demand. */
public final class TestServer implements AutoCloseable {
  private static final String READY = "ringfenced is ready on ";

  private final Path directory = Files.createTempDirectory("ringfence-test-");
  private final List<Ringfence> clients = new CopyOnWriteArrayList<>();
  private String endpoint = "127.0.0.1:0";
  private Process process;

  /** Starts the program in RINGFENCED, or else {@code ringfenced} on PATH. */
  public TestServer() throws IOException {
    try {
      restart();
    } catch (IOException error) {
      close();
      throw error;
    }
  }

  /** Returns the server's host:port. It stays the same after a restart. */
  public String endpoint() {
    return endpoint;
  }

  /** Returns a new client of this server, which closes with it. */
  public Ringfence client() {
    var client =
        Ringfence.builder()
            .environment(Map.of())
            .endpoints(endpoint)
            .timeout(Duration.ofMinutes(1))
            .build();
    clients.add(client);
    return client;
  }

  /** Takes a lock or a leadership from its holders, as an operator can. They notice soon after. */
  public void lose(String name) throws InterruptedException {
    try (Ringfence operator = client()) {
      var locks = LockGrpc.newBlockingStub(operator.channel());
      var queue =
          locks.describe(
              LockDescribeRequest.newBuilder().setName(ByteString.copyFromUtf8(name)).build());
      if (queue.getOwnersCount() == 0) {
        throw new IllegalStateException(
            "nobody holds the lock " + name + "; wait until the code under test has taken it");
      }
      for (Claim owner : queue.getOwnersList()) {
        locks.forceRelease(
            LockForceReleaseRequest.newBuilder()
                .setName(owner.getName())
                .setToken(owner.getToken())
                .build());
      }
    }
  }

  /** Begins an outage, which lasts until {@link #restart}. */
  public void kill() {
    if (process != null) {
      process.destroyForcibly().onExit().join();
    }
  }

  /** Kills the server if it runs, and starts it with its data. */
  public void restart() throws IOException {
    kill();
    String program = System.getenv().getOrDefault("RINGFENCED", "ringfenced");
    Path log = directory.resolve("server.log");
    // If the JVM dies, the pipe to the server's input closes, which stops it.
    var command =
        new ProcessBuilder(
            program,
            "--dev",
            "--stop-with-stdin",
            "--founding-wait-ms=0",
            "--disk-reserve-bytes=1048576",
            "--client-listen=" + endpoint,
            "--data-dir=" + directory.resolve("data"));
    // The developer's own settings must not reach the server.
    command.environment().keySet().removeIf(name -> name.startsWith("RINGFENCE_"));
    try {
      process = command.redirectError(log.toFile()).start();
    } catch (IOException error) {
      throw new IOException(
          error.getMessage() + ". Put ringfenced on PATH, or set RINGFENCED to its path", error);
    }
    var ready =
        process.inputReader(UTF_8).lines().filter(line -> line.startsWith(READY)).findFirst();
    if (ready.isEmpty()) {
      throw new IOException(program + " didn't start. It said:\n" + Files.readString(log));
    }
    endpoint = ready.get().substring(READY.length()).split(" ")[0];
  }

  /** Closes the clients that this made, kills the server, and deletes its data. */
  @Override
  public void close() throws IOException {
    clients.forEach(Ringfence::close);
    kill();
    if (Files.exists(directory)) {
      try (var files = Files.walk(directory)) {
        for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
          Files.delete(file);
        }
      }
    }
  }
}
