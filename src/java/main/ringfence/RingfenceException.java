package ringfence;

/** A call has failed. Bad arguments throw {@link IllegalArgumentException} instead. */
public class RingfenceException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The kinds of failure that a program can handle. */
  public enum Kind {
    /** No member with a majority answered in time. Nothing has changed. */
    UNAVAILABLE,
    /** A write may take effect, or may have done so. */
    UNKNOWN_OUTCOME,
    /** A right is missing, or the login is invalid. */
    FORBIDDEN,
    /** See {@link LockLostException}. */
    LOCK_LOST,
    /** The cluster no longer has the history that the call needs. */
    COMPACTED,
    /** The client, latch or feed was closed. */
    CLOSED,
    /** Any other refusal; see {@link RingfenceException#reason}. */
    REFUSED
  }

  private final Kind kind;
  private final String reason;

  RingfenceException(Kind kind, String message) {
    this(kind, "", message, null);
  }

  RingfenceException(Kind kind, String reason, String message, Throwable cause) {
    super(message, cause);
    this.kind = kind;
    this.reason = reason;
  }

  static RingfenceException unknownOutcome(Throwable cause) {
    String message = "the write's outcome is unknown: " + cause.getMessage();
    return new RingfenceException(Kind.UNKNOWN_OUTCOME, "", message, cause);
  }

  /** Returns the kind of failure. */
  public Kind kind() {
    return kind;
  }

  /** Returns the cluster's name for a refusal, such as {@code STATE_FULL}, or "". */
  public String reason() {
    return reason;
  }

  /** Whether the token has expired, or its user's password has changed. */
  boolean isStaleLogin() {
    return reason.equals("UNIDENTIFIED");
  }

  boolean isSessionGone() {
    return Failure.SESSION_GONE.contains(reason);
  }
}
