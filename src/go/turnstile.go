package ringfence

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// At most this many resuming streams wait for their first answer. Opening them takes
	// milliseconds, and still resumes a thousand streams a second over a round trip of 100 ms.
	resumingMax = 128
	// A stream pauses up to this long before it resumes, so that clients that failed together
	// don't return together.
	resumeSpread = 100 * time.Millisecond
)

// A turnstile lets streams resume a few at a time. When a member stops, all watches and observers
// break at once. If they all reopened at once, renewals would wait behind them.
type turnstile chan struct{}

// enter waits for a turn, unless the stream is new. The caller calls leave at the member's first
// answer, and may call it again. When ctx ends, enter returns, and the caller's next call fails.
func (t turnstile) enter(ctx context.Context, via *route, isResuming bool) (leave func()) {
	if !isResuming {
		return func() {}
	}
	select {
	case <-time.After(rand.N(resumeSpread)):
	case <-ctx.Done():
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
