package ringfence

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"
)

const (
	// At most this many streams wait for their first answer. Opening them takes milliseconds, and
	// still opens a thousand streams a second over a round trip of 100 ms.
	resumingMax = 128
	// A stream pauses up to this long before it resumes, so that clients that failed together
	// don't return together.
	resumeSpread = 100 * time.Millisecond
	// With more open waits and watches than this, further streams use a connection of their own.
	sharedStreamsMax = 1000
)

// A turnstile lets streams open a few at a time. A program may start thousands of watches at once,
// and all of them break when a member stops. Writes and renewals must not wait behind them.
type turnstile chan struct{}

// enter waits for a turn. The caller calls leave at the member's first answer, and may call it
// again. When ctx ends, enter returns, and the caller's next call fails.
func (t turnstile) enter(ctx context.Context, via *route, isResuming bool) (leave func()) {
	if isResuming {
		sleep(ctx, rand.N(resumeSpread))
	}
	select {
	case t <- struct{}{}:
		// A route's end reaches its calls one by one. The turns that the first ones give up must
		// not open more streams on it.
		if via.ctx.Err() != nil {
			<-ctx.Done()
		}
		return sync.OnceFunc(func() { <-t })
	case <-ctx.Done():
		return func() {}
	}
}

// streamConn returns the connection for a watch or an observer. One change can send a message to
// each of them, and the answers on their connection wait behind all those messages. Behind a
// balancer a second connection might reach another member, whose health nobody checks.
func (r *router) streamConn(via *route) *grpc.ClientConn {
	if via.isDirect && r.openWaits.Load() > sharedStreamsMax {
		return via.crowd
	}
	return via.conn
}
