package ringfence;

import java.lang.management.ManagementFactory;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Configures a client. Each setting wins over its environment variable. */
public final class Settings {
  /** Matches what env files and editors leave around a value. */
  private static final String PADDING = "\\s\\h\"'“”„‘’\\x{feff}";

  private static final Pattern ENDPOINT =
      Pattern.compile("(?:(?i:(https?)://)?(\\[[\\w:.]+\\]|[\\w.-]+):)?(\\d{1,9})/*");
  private static final List<String> LOOPBACK = List.of("127.0.0.1", "localhost", "[::1]");

  private Map<String, String> environment = System.getenv();
  private final Map<String, Path> files = new HashMap<>();
  private String endpoints;
  private String user;
  private String owner;
  private Duration timeout = Duration.ofSeconds(10);
  private boolean isTimeoutFirm;
  private Boolean numbersWrites;

  Settings() {}

  /** Names members as host:port, like RINGFENCE_ENDPOINTS. The client finds the others. */
  public Settings endpoints(String... members) {
    endpoints = String.join(",", members);
    return this;
  }

  /** Names a PEM file with the members' CAs, like RINGFENCE_CACERT. It switches TLS on. */
  public Settings caCert(Path file) {
    files.put("RINGFENCE_CACERT", Objects.requireNonNull(file, "file"));
    return this;
  }

  /** Names the client's PEM files, like RINGFENCE_CERT and RINGFENCE_CERT_KEY. */
  public Settings certificate(Path cert, Path key) {
    files.put("RINGFENCE_CERT", Objects.requireNonNull(cert, "cert"));
    files.put("RINGFENCE_CERT_KEY", Objects.requireNonNull(key, "key"));
    return this;
  }

  /** Names a file with a token, like RINGFENCE_CREDENTIALS. */
  public Settings credentials(Path file) {
    files.put("RINGFENCE_CREDENTIALS", Objects.requireNonNull(file, "file"));
    return this;
  }

  /**
   * Makes the client log in by itself, like RINGFENCE_USER and RINGFENCE_PASSWORD_FILE. It reads
   * the file again whenever the cluster refuses its token, so the password can change.
   */
  public Settings login(String name, Path passwordFile) {
    user = Objects.requireNonNull(name, "name");
    files.put("RINGFENCE_PASSWORD_FILE", Objects.requireNonNull(passwordFile, "passwordFile"));
    return this;
  }

  /**
   * Limits one request with its retries, but no wait. The default is 10 seconds, and longer while
   * keys are being transferred.
   */
  public Settings timeout(Duration limit) {
    require(limit.compareTo(Duration.ZERO) > 0, "the timeout must be positive, not " + limit);
    timeout = limit;
    isTimeoutFirm = true;
    return this;
  }

  /**
   * Says whether unfenced writes get a number, like RINGFENCE_NUMBERED_WRITES. By default they do,
   * if the cluster has room for one. Without numbers the client saves the cluster a session, but
   * can't repeat a write after a lost answer, and reports an unknown outcome.
   */
  public Settings numberedWrites(boolean isOn) {
    numbersWrites = isOn;
    return this;
  }

  /** Describes this process to operators. The default names its id and host. */
  public Settings owner(String description) {
    owner = Objects.requireNonNull(description, "description");
    return this;
  }

  /** Replaces the process's environment. With an empty one, saved logins are ignored too. */
  public Settings environment(Map<String, String> variables) {
    environment = Map.copyOf(variables);
    return this;
  }

  /** Returns a client once a member with a majority answers. */
  public Ringfence connect() throws InterruptedException {
    Ringfence client = build();
    try {
      client.calls.retry(client.calls.request(), (route, limit) -> route);
      return client;
    } catch (InterruptedException | RuntimeException error) {
      client.close();
      throw error;
    }
  }

  /** Returns a client without waiting. Use it in a service that must start during an outage. */
  public Ringfence build() {
    Path ca = file("RINGFENCE_CACERT");
    Path cert = file("RINGFENCE_CERT");
    Path key = file("RINGFENCE_CERT_KEY");
    require((cert == null) == (key == null), "give RINGFENCE_CERT and RINGFENCE_CERT_KEY together");
    require(cert == null || ca != null, "a client certificate needs caCert or RINGFENCE_CACERT");
    List<String> addresses = addresses(ca != null);
    PasswordFile password = password();
    var token = new TokenFile(password == null ? tokenFile(addresses) : null);
    Login login = password == null ? null : new Login(password, token);
    var router = new Router(addresses, new TlsFiles(ca, cert, key), token);
    String process =
        owner != null ? owner : "java " + ManagementFactory.getRuntimeMXBean().getName();
    boolean numbers = numbersWrites != null ? numbersWrites : isOn("RINGFENCE_NUMBERED_WRITES");
    return new Ringfence(new Calls(router, token, login, timeout, isTimeoutFirm), process, numbers);
  }

  /** Reads a switch that is on by default. */
  private boolean isOn(String variable) {
    String value = environment.getOrDefault(variable, "true");
    return switch (unpadded(value).toLowerCase(Locale.ROOT)) {
      case "true", "1", "yes", "on" -> true;
      case "false", "0", "no", "off" -> false;
      default ->
          throw new IllegalArgumentException(
              variable + " must be true or false, not \"" + value + "\"");
    };
  }

  /**
   * Returns null unless the client logs in by itself. {@link #login} wins over the token's
   * variable, and a token's file wins over the login's variables.
   */
  private PasswordFile password() {
    require(
        user == null || !files.containsKey("RINGFENCE_CREDENTIALS"),
        "call either credentials or login");
    if (user == null && file("RINGFENCE_CREDENTIALS") != null) {
      return null;
    }
    String name = user != null ? user : unpadded(environment.getOrDefault("RINGFENCE_USER", ""));
    Path path;
    try {
      path = file("RINGFENCE_PASSWORD_FILE");
    } catch (InvalidPathException quotesTheValue) {
      throw new IllegalArgumentException("RINGFENCE_PASSWORD_FILE must be the path of a file");
    }
    require(
        name.isEmpty() == (path == null),
        "a user (RINGFENCE_USER) and its password's file (RINGFENCE_PASSWORD_FILE)"
            + " belong together");
    return path == null ? null : new PasswordFile(name, path);
  }

  private Path tokenFile(List<String> addresses) {
    Path given = file("RINGFENCE_CREDENTIALS");
    return given != null ? given : savedLogin(addresses);
  }

  private static String unpadded(String value) {
    return value.replaceAll("^[" + PADDING + "]+|[" + PADDING + "]+$", "");
  }

  static void require(boolean condition, String message) {
    if (!condition) {
      throw new IllegalArgumentException(message);
    }
  }

  static Duration checkTtl(Duration ttl) {
    long millis = TimeUnit.MILLISECONDS.convert(Objects.requireNonNull(ttl, "the TTL"));
    require(
        millis >= 500 && millis <= Limit.FOREVER.toMillis(),
        "the TTL must be from 500 ms to 100 years, not " + ttl);
    return ttl;
  }

  private String home() {
    return environment.getOrDefault("HOME", System.getProperty("user.home"));
  }

  private Path file(String variable) {
    if (files.containsKey(variable) || !environment.containsKey(variable)) {
      return files.get(variable);
    }
    String path = unpadded(environment.get(variable));
    require(!path.isEmpty(), variable + " is empty; name a file, or unset it");
    return path.startsWith("~/") ? Path.of(home(), path.substring(2)) : Path.of(path);
  }

  private List<String> addresses(boolean hasTls) {
    String source = endpoints != null ? "the endpoints" : "RINGFENCE_ENDPOINTS";
    String list =
        endpoints != null ? endpoints : environment.getOrDefault(source, "7601,7602,7603");
    var addresses = new ArrayList<String>();
    String host = LOOPBACK.get(0);
    for (Matcher items = Pattern.compile("[^,;" + PADDING + "]+").matcher(list); items.find(); ) {
      Matcher parts = ENDPOINT.matcher(items.group());
      String item = "\"" + items.group() + "\" in " + source;
      require(parts.matches(), item + " is not host:port; write for example 10.0.0.1:7601");
      int port = Integer.parseInt(parts.group(3));
      require(port >= 1 && port <= 65_535, item + " needs a port from 1 to 65535");
      require(
          hasTls || !"https".equalsIgnoreCase(parts.group(1)),
          item + " needs caCert or RINGFENCE_CACERT");
      host = Objects.toString(parts.group(2), host);
      addresses.add(host + ":" + port);
    }
    require(!addresses.isEmpty(), "no member is named in " + source);
    return addresses;
  }

  /** Returns the file that {@code ringfence login} wrote for one of these members, or null. */
  private Path savedLogin(List<String> addresses) {
    String config = environment.getOrDefault("XDG_CONFIG_HOME", "");
    Path tokens = Path.of(config.isEmpty() ? home() + "/.config" : config, "ringfence", "tokens");
    if (environment.isEmpty() || !Files.isDirectory(tokens)) {
      return null;
    }
    for (String address : addresses) {
      String host = address.substring(0, address.lastIndexOf(':'));
      var spellings = new ArrayList<>(List.of(host, host.toLowerCase(Locale.ROOT)));
      if (LOOPBACK.contains(spellings.get(1))) {
        spellings.addAll(LOOPBACK);
      }
      for (String spelling : spellings) {
        Path file = tokens.resolve(spelling + address.substring(host.length()));
        if (Files.isRegularFile(file)) {
          return file;
        }
      }
    }
    return null;
  }
}
