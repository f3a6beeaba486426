package ringfence

import (
	"context"
	"net"
	"sync/atomic"
	"time"
)

const (
	// A read of this size is part of a transfer. It is below the payload of any full packet.
	transferBytesMin = 500
	// A request of this size is an upload.
	uploadBytesMin = 16 << 10
)

// traffic shows whether a connection carries a transfer. On a narrow link, pings and renewals wait
// behind its bytes, so their delay says nothing about the member.
type traffic struct {
	lastRead atomic.Pointer[time.Time]
	// Buffers hide an upload's progress, so it counts until its answer.
	uploads atomic.Int64
}

// isBusy reports whether an upload is open, or a download has progressed within the given time.
func (t *traffic) isBusy(within time.Duration) bool {
	last := t.lastRead.Load()
	return t.uploads.Load() > 0 || last != nil && time.Since(*last) < within
}

// Only tests replace the dialer.
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

func (t *traffic) dial(ctx context.Context, dial dialer, address string) (net.Conn, error) {
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return meteredConn{conn, t}, nil
}

type meteredConn struct {
	net.Conn
	traffic *traffic
}

func (c meteredConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	if count >= transferBytesMin {
		now := time.Now()
		c.traffic.lastRead.Store(&now)
	}
	return count, err
}

// retriesEnd is the context key for the time after which a failed attempt isn't repeated.
type retriesEnd struct{}

// transfer is like request, but the default timeout waits for a transfer that progresses.
func (c *Client) transfer(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.isTimeoutFirm {
		return c.request(ctx)
	}
	ctx, stop := either(ctx, c.open)
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, retriesEnd{}, time.Now().Add(c.timeout)))
	timer := time.AfterFunc(c.timeout, func() {
		for ctx.Err() == nil && c.router.isBusy(probeTimeout) {
			pause(ctx, 5)
		}
		cancel(errTimeout)
	})
	return ctx, func() {
		timer.Stop()
		stop()
	}
}
