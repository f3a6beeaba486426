import static java.util.stream.Collectors.toSet;

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisSentinelPool;

/** Jedis and Lettuce as Sentinel clients. See failovers.py. */
public final class Sentinels {
  public static void main(String[] arguments) {
    try {
      run(arguments[0], arguments[1], arguments[2]);
    } catch (Throwable error) {
      error.printStackTrace();
      System.err.println(error);
      System.exit(1);
    }
    // The libraries' threads would keep the program alive.
    System.exit(0);
  }

  private static void run(String members, String user, String password) throws Exception {
    var sentinels = Stream.of(members.split(",")).map(HostAndPort::from).collect(toSet());
    var anonymous = config().build();
    var loggedIn = config().user(user).password(password).build();
    var pool = new JedisSentinelPool("mymaster", sentinels, loggedIn, anonymous);
    var uri = RedisURI.builder().withSentinelMasterId("mymaster");
    for (String member : members.split(",")) {
      uri.withSentinel(RedisURI.create("redis://" + member));
    }
    uri.withAuthentication(user, password).withTimeout(Duration.ofSeconds(20));
    var lettuce = RedisClient.create();
    var plain = lettuce.connect(uri.build()).sync();
    var listening = MasterReplica.connect(lettuce, StringCodec.UTF8, uri.build()).sync();
    UnaryOperator<String> jedis =
        key -> {
          try (var connection = pool.getResource()) {
            return connection.set(key, "1");
          }
        };
    Map<String, UnaryOperator<String>> clients =
        Map.of(
            "jedis", jedis,
            "lettuce", key -> plain.set(key, "1"),
            "lettuce-listening", key -> listening.set(key, "1"));
    clients.forEach((name, client) -> client.apply("before:" + name));
    System.out.println("ready");
    while (!Files.exists(Path.of("killed"))) {
      Thread.sleep(100);
    }
    for (var client : clients.entrySet()) {
      while (!writes(client.getValue(), "after:" + client.getKey())) {
        Thread.sleep(200);
      }
    }
  }

  private static DefaultJedisClientConfig.Builder config() {
    return DefaultJedisClientConfig.builder().timeoutMillis(20_000);
  }

  private static boolean writes(UnaryOperator<String> client, String key) {
    try {
      return client.apply(key).equals("OK");
    } catch (RuntimeException error) {
      System.out.println(key + ": " + error);
      return false;
    }
  }
}
