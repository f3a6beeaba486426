package ringfence

import (
	"bytes"
	"context"
	"time"

	pb "ringfence/ringfencepb"
)

// A Registration is a key that lives as long as its client. If a pause or an outage ends its lease,
// the client writes it again.
type Registration struct {
	client  *Client
	key     string
	value   []byte
	ttl     time.Duration
	stop    context.CancelFunc
	removed chan struct{}

	session    *session
	withdrawal <-chan closing
}

// Register writes a key that lasts until the registration or the client closes, or for the TTL
// after the process dies. It replaces any key of that name. ctx limits only this call.
func (c *Client) Register(ctx context.Context, key string, value []byte, ttl time.Duration) (*Registration, error) {
	if err := checkTTL(ttl); err != nil {
		return nil, err
	}
	if err := c.enter(); err != nil {
		return nil, err
	}
	r := &Registration{client: c, key: key, value: bytes.Clone(value), ttl: ttl, removed: make(chan struct{})}
	request, cancel := c.transfer(ctx)
	defer cancel()
	if err := r.write(request); err != nil {
		c.users.Done()
		return nil, withCallersError(ctx, err)
	}
	life, stop := context.WithCancel(c.open)
	r.stop = stop
	c.tasks.Go(func() { r.keep(life) })
	return r, nil
}

// write binds the key to a new session before it closes the old one, so that the key has no gap.
func (r *Registration) write(ctx context.Context) error {
	// A late write of a failed attempt would take the key along when its session closes.
	if r.withdrawal != nil {
		select {
		case <-r.withdrawal:
		case <-ctx.Done():
		}
		r.withdrawal = nil
	}
	unused, err := r.client.openSession(ctx, r.ttl, r.client.owner)
	if err != nil {
		return err
	}
	put := putOp(r.key, r.value)
	put[0].GetPut().SessionId = unused.id
	if _, err = unused.write(ctx, &pb.TxnRequest{Then: put}); err == nil {
		r.session, unused = unused, r.session
	}
	if unused != nil {
		r.withdrawal = unused.close()
	}
	return err
}

func (r *Registration) keep(ctx context.Context) {
	log, problem := r.client.log, "none"
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-r.session.ctx.Done():
			cause := r.session.check()
			if err := r.write(ctx); err == nil {
				log.Warn("ringfence: a key is registered again", "key", r.key, "cause", cause)
				problem = "none"
			} else if ctx.Err() == nil {
				if reason := refusal(err).Reason; reason != problem {
					log.Warn("ringfence: a key is not registered; trying again", "key", r.key, "error", err)
					problem = reason
				}
				sleep(ctx, refusalPause)
			}
		}
	}
	closed := r.session.close()
	r.client.users.Done()
	<-closed
	close(r.removed)
}

// Close deletes the key, unless somebody else has written it since. In an outage it returns after
// the client's timeout, and the client keeps trying.
func (r *Registration) Close() {
	r.stop()
	select {
	case <-r.removed:
	case <-time.After(r.client.timeout):
	}
}
