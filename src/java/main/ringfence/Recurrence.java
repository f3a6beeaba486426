package ringfence;

import java.time.Duration;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeFormatterBuilder;
import java.time.temporal.ChronoUnit;
import java.time.temporal.IsoFields;
import java.util.Locale;
import java.util.Set;

/** How often a job of {@link Once} recurs. All clients give a period's run the same name. */
enum Recurrence {
  MINUTE(pattern("uuuu-MM-dd'T'HH:mm"), 7),
  HOUR(pattern("uuuu-MM-dd'T'HH"), 7),
  DAY(pattern("uuuu-MM-dd"), 7),
  WEEK(
      // A pattern's letters for weeks would follow the locale.
      new DateTimeFormatterBuilder()
          .appendValue(IsoFields.WEEK_BASED_YEAR, 4)
          .appendLiteral("-W")
          .appendValue(IsoFields.WEEK_OF_WEEK_BASED_YEAR, 2)
          .toFormatter(Locale.ROOT),
      21),
  MONTH(pattern("uuuu-MM"), 93);

  /** Many images name /etc/localtime in TZ, also those that lack the file. */
  private static final Set<String> NAMES_OF_UTC =
      Set.of("", "UTC", "UTC0", "Etc/UTC", "GMT", "GMT0", "/etc/localtime");

  /** How long the cluster remembers a run: three periods, and at least a week. */
  final Duration keep;

  private final DateTimeFormatter format;

  Recurrence(DateTimeFormatter format, int keepDays) {
    this.format = format;
    keep = Duration.ofDays(keepDays);
  }

  static Recurrence of(ChronoUnit unit) {
    return switch (unit) {
      case MINUTES -> MINUTE;
      case HOURS -> HOUR;
      case DAYS -> DAY;
      case WEEKS -> WEEK;
      case MONTHS -> MONTH;
      default ->
          throw new IllegalArgumentException(
              unit.name() + " is no period; use MINUTES, HOURS, DAYS, WEEKS or MONTHS");
    };
  }

  static ZoneId localZone() {
    return checkZone(ZoneId.systemDefault(), System.getenv().getOrDefault("TZ", ""));
  }

  /**
   * For a TZ that it doesn't know, the JVM silently takes GMT or a fixed offset. This caller would
   * then disagree with the others about the period.
   */
  static ZoneId checkZone(ZoneId local, String variable) {
    Settings.require(
        !local.getId().startsWith("GMT") || NAMES_OF_UTC.contains(variable.replaceFirst("^:", "")),
        "TZ=\"" + variable + "\" is no known time zone; use a name such as Europe/Berlin or UTC");
    return local;
  }

  /** Adds the offset while the clocks repeat a time, so that both passes have a run. */
  String runName(String job, ZonedDateTime now) {
    boolean isRepeated = (this == MINUTE || this == HOUR) && !isFirstPass(now);
    return job + "/" + format.format(now) + (isRepeated ? pattern("xx").format(now) : "");
  }

  private static boolean isFirstPass(ZonedDateTime now) {
    return now.withEarlierOffsetAtOverlap().equals(now);
  }

  private static DateTimeFormatter pattern(String letters) {
    return DateTimeFormatter.ofPattern(letters, Locale.ROOT);
  }
}
