package ringfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "ringfence/ringfencepb"
)

// A signal wakes one goroutine. Raising it never blocks.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// pause sleeps for 10 to 500 ms, longer after more failures, or until ctx ends.
func pause(ctx context.Context, failures int) {
	half := min(10*time.Millisecond<<min(failures, 5), 250*time.Millisecond)
	sleep(ctx, half+rand.N(half))
}

func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	}
}

// either returns a child of ctx that also ends with other, and then has its cause.
func either(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	if other.Err() != nil {
		cancel(context.Cause(other))
	}
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

var errTimeout = fmt.Errorf("%w: %w", ErrUnavailable, context.DeadlineExceeded)

// request returns the context for one request of the program.
func (c *Client) request(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := either(ctx, c.open)
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, errTimeout)
	return ctx, func() {
		cancel()
		stop()
	}
}

// retry repeats attempt until it succeeds, the cluster refuses it, or ctx ends. The attempt's
// context has the token, and ends with its route. It serves waits and watches.
func (c *Client) retry(ctx context.Context, attempt func(context.Context, *route) error) error {
	c.router.openWaits.Add(1)
	defer c.router.openWaits.Add(-1)
	c.router.waitBegun.raise()
	return c.repeat(ctx, true, attempt)
}

func (c *Client) repeat(ctx context.Context, isWait bool, attempt func(context.Context, *route) error) error {
	c.router.openCalls.Add(1)
	defer c.router.openCalls.Add(-1)
	var problem string
	for failures := 0; ; failures++ {
		if err := c.login.await(ctx, isWait); err != nil {
			return err
		}
		via := c.router.route(ctx)
		if via == nil {
			return c.whyEnded(ctx, problem)
		}
		token, _ := c.token.read(time.Second)
		bound, cancel := either(withToken(ctx, token), via.ctx)
		begun := time.Now()
		err := attempt(bound, via)
		cancel()
		if err == nil {
			return nil
		}
		if time.Since(begun) > pingInterval {
			failures, problem = 0, ""
		}
		if err == errReopen {
			continue
		}
		refused := refusal(err)
		if c.login.replaces(ctx, token, refused) {
			continue
		}
		if !refused.isTransient() {
			if errors.Is(refused, ErrForbidden) {
				if renewed, _ := c.token.read(0); renewed != token {
					continue
				}
			}
			refused.Reason = cmp.Or(refused.Reason, refused.code.String())
			return refused
		}
		if ctx.Err() == nil && via.ctx.Err() == nil {
			problem = via.String() + ": " + refused.Message
			c.router.doubts.raise()
			if end, ok := ctx.Value(retriesEnd{}).(time.Time); ok && time.Now().After(end) {
				return fmt.Errorf("%w: %s", errTimeout, problem)
			}
			pause(ctx, failures)
		}
	}
}

// errReopen makes retry repeat an attempt at once, without doubting the route.
var errReopen = errors.New("the attempt was given up")

// patience returns how long a call may be silent behind a proxy that balances calls. It grows, for
// a slow cluster's sake.
func patience(tries int) time.Duration { return pingInterval * time.Duration(1+tries/2) }

// cutIfStuck calls cut after the given time, as soon as isStuck holds, unless stop was called.
func (r *route) cutIfStuck(after time.Duration, isStuck func() bool, cut func()) (stop func()) {
	if r.isDirect {
		return func() {}
	}
	ctx, cancel := context.WithCancel(r.ctx)
	timer := time.AfterFunc(after, func() {
		for ctx.Err() == nil && !isStuck() {
			sleep(ctx, pingInterval)
		}
		if ctx.Err() == nil {
			cut()
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// retryBriefly is like retry, for requests that don't wait. It gives up attempts that may be stuck.
func (c *Client) retryBriefly(ctx context.Context, attempt func(context.Context, *route) error) error {
	tries := -1
	return c.repeat(ctx, false, func(ctx context.Context, via *route) error {
		tries++
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer via.cutIfStuck(patience(tries), via.mayHideHang, cancel)()
		return attempt(ctx, via)
	})
}

// whyEnded returns the cause of an ended context, and adds an outage to a deadline.
func (c *Client) whyEnded(ctx context.Context, problem string) error {
	cause := context.Cause(ctx)
	problem = cmp.Or(c.router.trouble(), problem)
	if problem != "" && errors.Is(cause, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %s", errTimeout, problem)
	}
	return cause
}

type response interface{ GetHeader() *pb.ResponseHeader }

func (r *route) invoke(ctx context.Context, method string, request any, reply response) error {
	if message, ok := request.(proto.Message); ok && proto.Size(message) >= uploadBytesMin {
		r.traffic.uploads.Add(1)
		defer r.traffic.uploads.Add(-1)
	}
	return r.invokeOn(ctx, r.conn, method, request, reply)
}

func (r *route) invokeOn(ctx context.Context, conn *grpc.ClientConn, method string, request any, reply response) error {
	defer r.reportWhileSlow(ctx, method == pb.Lock_Acquire_FullMethodName)()
	if err := conn.Invoke(ctx, method, request, reply); err != nil {
		return err
	}
	r.signsOfLife.Add(1)
	return r.accept(reply.GetHeader())
}

// call makes a request that is safe to repeat.
func (c *Client) call(ctx context.Context, method string, request any, reply response) error {
	return c.retryBriefly(ctx, func(ctx context.Context, via *route) error { return via.invoke(ctx, method, request, reply) })
}

// Conn returns a connection for the stubs in [pb]. It picks a working member and sends the
// client's token, but retries nothing.
func (c *Client) Conn() grpc.ClientConnInterface { return stubConn{c} }

type stubConn struct{ client *Client }

func (s stubConn) prepare(ctx context.Context) (context.Context, *route, error) {
	limited, cancel := s.client.request(ctx)
	defer cancel()
	if err := s.client.login.await(limited, false); err != nil {
		return nil, nil, err
	}
	via := s.client.router.route(limited)
	if via == nil {
		return nil, nil, s.client.whyEnded(limited, "")
	}
	token, _ := s.client.token.read(time.Second)
	return withToken(ctx, token), via, nil
}

func (s stubConn) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	ctx, via, err := s.prepare(ctx)
	if err != nil {
		return err
	}
	token, _ := s.client.token.read(time.Second)
	if err = via.conn.Invoke(ctx, method, request, reply, options...); refusal(err).isTransient() {
		s.client.router.doubts.raise()
	} else if method != pb.Access_Login_FullMethodName {
		s.client.login.replaces(ctx, token, refusal(err))
	}
	return err
}

func (s stubConn) NewStream(ctx context.Context, kind *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, via, err := s.prepare(ctx)
	if err != nil {
		return nil, err
	}
	return via.conn.NewStream(ctx, kind, method, options...)
}

// A silence reopens a stream that a proxy may have sent to a hung member.
type silence struct {
	// The stream may be silent for this many times the patience.
	factor time.Duration
	count  int
}

// receiveOrCut is like receive, but returns errReopen after a silence. cut must end the stream.
func receiveOrCut[R response](stream interface{ Recv() (R, error) }, via *route, s *silence, isStuck func() bool, cut func()) (R, error) {
	var isCut atomic.Bool
	defer via.cutIfStuck(s.factor*patience(s.count), isStuck, func() {
		isCut.Store(true)
		cut()
	})()
	message, err := receive(stream, via)
	if err == nil {
		s.count = 0
	} else if isCut.Load() {
		s.count, err = s.count+1, errReopen
	}
	return message, err
}

// receive reads a stream that has no regular end.
func receive[R response](stream interface{ Recv() (R, error) }, via *route) (R, error) {
	message, err := stream.Recv()
	if err != nil {
		return message, err
	}
	return message, via.accept(message.GetHeader())
}
