package ringfence;

import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.v1.AccessOuterClass.AccessLoginRequest;

/**
 * Keeps a client logged in, from a user and a password's file. One thread makes all logins, and
 * calls wait for its token.
 *
 * <p>A member checks a right password once and then remembers it, but each wrong one costs it tens
 * of milliseconds. So the client tries a new password at once, and one that may be outdated only
 * after a random pause.
 */
final class Login {
  private static final Logger LOG = LoggerFactory.getLogger(Login.class);

  /**
   * A fleet whose tokens are all refused spreads its logins over this time. It is shorter than the
   * default timeout, so that a call still succeeds if the password is right.
   */
  private static final long SPREAD_MS = 8000;

  /**
   * The pause after a refused password doubles between these limits. A client that has been logged
   * in begins at the upper one, because its whole fleet has probably met the same refusal.
   */
  private static final long REFUSAL_PAUSE_MS_MIN = 4000;

  private static final long REFUSAL_PAUSE_MS_MAX = 40_000;

  /** A token lasts 30 days, so many renewals can fail before it expires. */
  private static final long RENEWAL_PAUSE_MS = TimeUnit.DAYS.toMillis(1);

  /** The least time between two logins, and the time between two reads of the file. */
  private static final Duration PAUSE_MIN = Duration.ofSeconds(1);

  /** A login that has no answer by then starts again. */
  private static final Duration LOGIN_TIMEOUT = Duration.ofSeconds(30);

  private final PasswordFile file;
  private final TokenFile token;
  private final Semaphore wakeUps = new Semaphore(0);

  /** The file's last readable content. */
  private String password;

  private boolean isValid;

  /** The cluster's refusal of the last login, unless the file has changed since. */
  private Failure refusal;

  /** When the next login begins, by {@link System#nanoTime}. */
  private long dueAt = System.nanoTime();

  private long refusalPauseMs = REFUSAL_PAUSE_MS_MIN;

  /** Ends, and is replaced, after each login. */
  private Ending attempt = new Ending();

  Login(PasswordFile file, TokenFile token) {
    this.file = file;
    this.token = token;
    password = file.read();
  }

  /**
   * Waits until the client has a token, and returns false if the limit is over first. Once the
   * client has been logged in, a wait or a watch also outlasts a refused password.
   */
  boolean await(Limit limit, boolean isWait) throws InterruptedException {
    while (true) {
      Ending next;
      synchronized (this) {
        if (isValid) {
          return true;
        }
        reread();
        if (refusal != null && (!isWait || token.current().isEmpty())) {
          throw refusal.toException();
        }
        next = attempt;
      }
      if (limit.isOver()) {
        return false;
      }
      limit.and(next).atMost(PAUSE_MIN).sleep();
    }
  }

  /** Notes that the cluster has refused this token. Returns whether a new login is on its way. */
  synchronized boolean noteRefusal(String refused) {
    if (isValid && token.current().equals(refused)) {
      isValid = false;
      plan(ThreadLocalRandom.current().nextLong(SPREAD_MS));
    }
    return refusal == null;
  }

  private synchronized void plan(long pauseMs) {
    dueAt = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(pauseMs);
    refusal = null;
    wakeUps.release();
  }

  /**
   * Brings the login forward if the file has a new password. A file that can't be read may just be
   * changing, so the last password stays. Returns what is wrong with the file, or null.
   */
  private synchronized String reread() {
    try {
      String read = file.read();
      if (!read.equals(password)) {
        password = read;
        plan(0);
      }
      return null;
    } catch (IllegalArgumentException unreadable) {
      return unreadable.getMessage();
    }
  }

  void run(Calls calls) throws InterruptedException {
    while (true) {
      for (long left = untilNextLook(); left > 0; left = untilNextLook()) {
        wakeUps.tryAcquire(left, TimeUnit.NANOSECONDS);
      }
      Limit pause = Limit.of(PAUSE_MIN);
      logIn(calls);
      pause.sleep();
    }
  }

  /** Without a token it also follows the file, for the closes that wait without a thread. */
  private synchronized long untilNextLook() {
    if (!isValid) {
      reread();
    }
    wakeUps.drainPermits();
    long left = dueAt - System.nanoTime();
    return isValid ? left : Math.min(left, PAUSE_MIN.toNanos());
  }

  private synchronized AccessLoginRequest request() {
    String problem = reread();
    if (problem != null) {
      LOG.warn("the client logs in with its last password, because {}", problem);
    }
    return AccessLoginRequest.newBuilder().setUser(file.user()).setPassword(password).build();
  }

  private void logIn(Calls calls) throws InterruptedException {
    AccessLoginRequest request = request();
    Limit limit = Limit.of(LOGIN_TIMEOUT);
    try {
      var answer = calls.retryAsync(limit, false, route -> route.send(Rpc.LOGIN, request));
      succeed(limit.get(answer).getToken());
    } catch (StatusRuntimeException error) {
      Failure failure = Failure.of(error);
      if (!failure.isTransient()) {
        LOG.warn("the client can't log in, and keeps trying: {}", failure.message());
        fail(request.getPassword(), failure);
      }
    }
    Ending ended;
    synchronized (this) {
      ended = attempt;
      attempt = new Ending();
    }
    ended.end("the login has ended");
  }

  private synchronized void succeed(String given) {
    token.set(given);
    isValid = true;
    refusalPauseMs = REFUSAL_PAUSE_MS_MAX;
    plan(jitter(RENEWAL_PAUSE_MS));
  }

  private synchronized void fail(String tried, Failure failure) {
    // Otherwise a login with a newer password is due already.
    if (tried.equals(password)) {
      plan(jitter(refusalPauseMs));
      refusal = failure;
      refusalPauseMs = Math.min(2 * refusalPauseMs, REFUSAL_PAUSE_MS_MAX);
    }
  }

  /** Returns 50 to 100 % of a pause. */
  private static long jitter(long pauseMs) {
    return ThreadLocalRandom.current().nextLong(pauseMs / 2, pauseMs);
  }
}
