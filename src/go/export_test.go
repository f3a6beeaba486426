package ringfence

import (
	"context"
	"net"
	"time"
)

// WithLookup replaces the name server.
func WithLookup(lookup func(context.Context, string) ([]string, error)) Option {
	return func(s *settings) { s.lookupHost = lookup }
}

// WithDialer replaces the network.
func WithDialer(dial func(ctx context.Context, network, address string) (net.Conn, error)) Option {
	return func(s *settings) { s.dialer = dial }
}

// WithDefaultTimeout is like WithTimeout, but the timeout waits for transfers, as the default does.
func WithDefaultTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.timeout, s.isTimeoutFirm = timeout, false }
}

// RunAt returns the name of a job's run at this time, and how long the cluster remembers it.
func RunAt(now time.Time, job string, options ...LockOption) (string, time.Duration, error) {
	wanted := (*Client)(nil).newClaim(job, options)
	if err := wanted.applyPeriod(now); err != nil {
		return "", 0, err
	}
	return wanted.name, *wanted.keep, nil
}

// Expire does to a lease what a long pause does, before any timer has noticed.
func (l *Lock) Expire() {
	s := l.claim.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = time.Now()
}
