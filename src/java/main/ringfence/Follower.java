package ringfence;

import io.grpc.Channel;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.Queue;
import java.util.function.BooleanSupplier;
import ringfence.RingfenceException.Kind;

/** A feed that reopens its stream. Subclasses turn the stream's messages into items. */
abstract class Follower<Q, A, T> implements Feed<T> {
  /** Even the shortest poll has time to take the messages that have arrived. */
  private static final Duration POLL_MIN = Duration.ofMillis(1);

  /** Behind a proxy, a reader checks this often whether its stream has become silent. */
  private static final Duration SILENCE_CHECK = Duration.ofMillis(250);

  /** With more open calls than this, further feeds use a connection of their own. */
  static final int SHARED_CALLS_MAX = 1000;

  final Queue<T> items = new ArrayDeque<>();
  private final Calls calls;
  private final Rpc<Q, A> rpc;
  private final Ending ending = new Ending();
  private volatile Stream<Q, A> stream;
  private boolean isStarted;
  private int silences;

  Follower(Calls calls, Rpc<Q, A> rpc) {
    this.calls = calls;
    this.rpc = rpc;
  }

  /** Returns the first request of a new stream. */
  abstract Q resume(Route route, Limit limit) throws InterruptedException;

  abstract void handle(A message, Route route, Limit limit) throws InterruptedException;

  /** Returns whether a stream that is silent should be opened again, to reach another member. */
  abstract boolean isStuck(Stream<Q, A> silent, Duration patience);

  /** Waits for the first message. */
  Feed<T> start() throws InterruptedException {
    // The router must also check the member between two polls.
    calls.router.openCalls.incrementAndGet();
    ending.add(calls.router.openCalls::decrementAndGet);
    calls.router.heartbeats.beginWait();
    ending.add(calls.router.heartbeats::endWait);
    try {
      readUntil(() -> isStarted, Limit.FOREVER);
    } finally {
      if (!isStarted) {
        close();
      }
    }
    return this;
  }

  @Override
  public Optional<T> poll(Duration wait) throws InterruptedException {
    try {
      if (items.isEmpty() || ending.isOver()) {
        readUntil(() -> !items.isEmpty(), wait.compareTo(POLL_MIN) > 0 ? wait : POLL_MIN);
      }
    } catch (RingfenceException error) {
      if (error.kind() != Kind.UNAVAILABLE) {
        throw error;
      }
    }
    return Optional.ofNullable(items.poll());
  }

  private void readUntil(BooleanSupplier isDone, Duration wait) throws InterruptedException {
    try {
      calls.retry(
          Limit.of(wait, calls.open, ending),
          (route, limit) -> {
            while (!isDone.getAsBoolean()) {
              if (!readOne(route, limit)) {
                throw Failure.retry("no message");
              }
            }
            return null;
          });
    } finally {
      if (ending.isOver()) {
        close();
      }
    }
  }

  private boolean readOne(Route route, Limit limit) throws InterruptedException {
    if (stream == null || stream.route != route) {
      dropStream();
      Q request = resume(route, request(route));
      var next = new Stream<>(route, channel(route), rpc, route.token()::headers);
      stream = next;
      calls.resumes.add(isStarted, () -> next.start(request));
    }
    try {
      A message = stream.read(route.isDirect() ? limit : limit.atMost(SILENCE_CHECK));
      if (message != null) {
        handle(message, route, request(route));
        isStarted = true;
        silences = 0;
      } else if (isStuck(stream, Route.patience(silences))) {
        silences++;
        dropStream();
      }
      return message != null || !limit.isOver();
    } catch (RuntimeException | InterruptedException | Error error) {
      dropStream();
      throw error;
    }
  }

  /**
   * Returns the connection for a new stream. One change can send a message to each feed, and the
   * answers on their connection wait behind all those messages. Behind a balancer a second
   * connection might reach another member, whose health nobody checks.
   */
  private Channel channel(Route route) {
    if (!route.isDirect() || calls.router.openCalls.get() <= SHARED_CALLS_MAX) {
      return route.link().channel;
    }
    // gRPC's own pauses between connections grow to two minutes.
    route.link().crowd.resetConnectBackoff();
    return route.link().crowd;
  }

  /** Returns the limit for a request beside the stream, which a short poll must not cut off. */
  private Limit request(Route route) {
    return calls.transfer().and(ending).and(route.ending());
  }

  private void dropStream() {
    if (stream != null) {
      stream.close();
      stream = null;
    }
  }

  @Override
  public Iterator<T> iterator() {
    return new Iterator<>() {
      private T ahead;

      @Override
      public boolean hasNext() {
        try {
          ahead = ahead != null ? ahead : take();
        } catch (InterruptedException interrupt) {
          Thread.currentThread().interrupt();
        } catch (RingfenceException error) {
          if (error.kind() != Kind.CLOSED) {
            throw error;
          }
        }
        return ahead != null;
      }

      @Override
      public T next() {
        if (!hasNext()) {
          throw new NoSuchElementException("the feed has ended");
        }
        T item = ahead;
        ahead = null;
        return item;
      }
    };
  }

  @Override
  public void close() {
    ending.end("the feed is closed");
    Optional.ofNullable(stream).ifPresent(Stream::close);
  }
}
