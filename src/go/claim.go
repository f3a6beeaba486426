package ringfence

import (
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "ringfence/ringfencepb"
)

const (
	// An abandoned claim's request stays open this long, in case it arrives late.
	lingering = 30 * time.Second
	// A cancelled wait returns after this time, even if the withdrawal goes on in the background.
	withdrawalWait = time.Second
	// A candidate or a registration that the cluster has refused asks again after this time.
	refusalPause = time.Second
	// Behind a proxy, a waiter repeats its call this often. With the lingering, each call then ends
	// before haproxy (50 s) or nginx (60 s) would cut it.
	repeatInterval = 12 * time.Second
	// Behind a proxy that balances calls, a waiter asks this often whether it missed its grant.
	grantCheck = 2 * time.Second
)

// A LockOption configures a lock, a campaign or [Client.Once].
type LockOption func(*claim)

// WithTTL sets how long a lock outlives a holder that dies: at least 500 ms, by default 10 seconds.
// It doesn't limit the work.
func WithTTL(ttl time.Duration) LockOption { return func(c *claim) { c.ttl = ttl } }

// WithMaxHold limits the hold, counted from the grant, so that a hung job can't keep the lock. At
// the limit the lock counts as lost and renewals stop, so the work has the rest of the TTL to end.
func WithMaxHold(limit time.Duration) LockOption { return func(c *claim) { c.maxHold = &limit } }

// WithShared shares the lock with other shared holders.
func WithShared() LockOption {
	return func(c *claim) { c.setMode(pb.LockMode_LOCK_MODE_SHARED, 0) }
}

// WithPermits makes the lock a semaphore with at most this many holders.
func WithPermits(permits uint32) LockOption {
	return func(c *claim) { c.setMode(pb.LockMode_LOCK_MODE_SEMAPHORE, permits) }
}

// WithValue attaches a note, which `ringfence lock show` prints.
func WithValue(value string) LockOption { return func(c *claim) { c.value = value } }

// A claim is one call's way to a lock.
type claim struct {
	client      *Client
	name, value string
	ttl         time.Duration
	maxHold     *time.Duration
	maxIdle     *time.Duration
	keep        *time.Duration
	period      *Period
	zone        **time.Location
	skipsIfBusy bool
	mode        pb.LockMode
	permits     uint32
	hasTwoModes bool
	onlyIfFree  bool
	// A function runs under the lock, so the client knows when the work ends.
	isScoped bool
	// Lead takes these two out before it claims. The pointer keeps a claim comparable, as released.
	keepsGoing *func(error) bool
	status     *CampaignStatus

	session    *session
	state      *pb.Claim
	history    *history
	withdrawal <-chan closing
}

func (c *Client) newClaim(name string, options []LockOption) *claim {
	wanted := &claim{client: c, name: name, ttl: 10 * time.Second}
	for _, option := range options {
		option(wanted)
	}
	return wanted
}

func (c *claim) setMode(mode pb.LockMode, permits uint32) {
	c.hasTwoModes = c.hasTwoModes || c.mode != pb.LockMode_LOCK_MODE_EXCLUSIVE && c.mode != mode
	c.mode, c.permits = mode, permits
}

func checkTTL(ttl time.Duration) error {
	if ttl < 500*time.Millisecond {
		return invalid("the TTL must be at least 500ms, not %v", ttl)
	}
	return nil
}

func (c *claim) validate() error {
	if err := checkTTL(c.ttl); err != nil {
		return err
	}
	if c.maxHold != nil && *c.maxHold <= 0 {
		return invalid("the longest hold must be positive, not %v", *c.maxHold)
	}
	if c.maxIdle != nil && *c.maxIdle <= 0 {
		return invalid("the longest time without progress must be positive, not %v", *c.maxIdle)
	}
	if c.hasTwoModes {
		return invalid("give either WithShared or WithPermits")
	}
	if c.keep != nil || c.period != nil || c.zone != nil || c.skipsIfBusy {
		return invalid("only Once takes WithPeriod, WithZone, WithKeep and WithSkipIfBusy")
	}
	if c.keepsGoing != nil || c.status != nil {
		return invalid("only Lead takes WithKeepGoing, WithKeepGoingIf and WithStatus")
	}
	return nil
}

// acquire waits for the lock, and queues again whenever it loses its session or its place.
func (c *claim) acquire(caller context.Context) (*Lock, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	if err := c.client.enter(); err != nil {
		return nil, err
	}
	ctx, cancel := either(caller, c.client.open)
	defer cancel()
	var err error
	for err == nil {
		if err = c.client.retryBriefly(ctx, c.enqueue); err != nil {
			break
		}
		if !c.state.Owner {
			if outer, ok := caller.Value(lockAround{c.client, c.name}).(*Lock); ok && outer.Held() {
				c.client.log.Warn("ringfence: work waits for its own lock, perhaps for ever; no lock is reentrant", "lock", c.name)
			}
			err = c.await(ctx)
		}
		isOver := c.session.check() != nil
		if err == nil && !isOver {
			c.session.beginHold()
			return newLock(caller, c), nil
		}
		if err == nil {
			c.client.log.Warn("ringfence: a lease ended before its grant arrived; claiming again", "lock", c.name, "ttl", c.ttl)
		}
		c.withdrawal = c.session.close()
		if isOver || isSessionGone(err) || refusal(err).Reason == "CLAIM_LOST" {
			err = nil
		}
	}
	if c.withdrawal != nil && ctx.Err() != nil {
		select {
		case <-c.withdrawal:
		case <-time.After(withdrawalWait):
		}
	}
	c.client.users.Done()
	return nil, err
}

// enqueue makes one attempt to open a session with its claim.
func (c *claim) enqueue(ctx context.Context, via *route) error {
	// The last attempt may hold the lock, which this one would then find taken.
	if c.withdrawal != nil {
		select {
		case <-c.withdrawal:
			c.withdrawal = nil
		case <-ctx.Done():
			return errRouteEnded
		}
	}
	client, id, sent := c.client, 1<<62|rand.Uint64()>>2, time.Now()
	request := &pb.SessionOpenRequest{TtlMs: uint64(c.ttl.Milliseconds()), Owner: client.owner, Claim: &pb.SessionClaim{
		SessionId: id, Name: []byte(c.name), Mode: c.mode, Permits: c.permits, Value: []byte(c.value), OnlyIfFree: c.onlyIfFree,
	}}
	var reply pb.SessionOpenResponse
	detached, cancel := either(context.WithoutCancel(ctx), client.running)
	answer := make(chan error)
	client.closes.Go(func() {
		defer cancel()
		select {
		case answer <- via.invoke(detached, pb.Session_Open_FullMethodName, request, &reply):
		case <-ctx.Done():
			client.closeSession(id, 0, "", nil) // The first close may have overtaken this request.
		}
	})
	err := errRouteEnded
	select {
	case err = <-answer:
	case <-ctx.Done():
		time.AfterFunc(lingering, cancel)
	}
	if err != nil {
		c.withdrawal = client.closeSession(id, 0, "", nil)
		return err
	}
	if reply.Claim == nil {
		return status.Error(codes.Unimplemented, "the member's answer lacks the claim")
	}
	c.session, c.state, c.history = client.newSession(id, c.ttl, sent), reply.Claim, via.history
	if c.maxHold != nil {
		c.session.limit(*c.maxHold)
	}
	return nil
}

// await waits until the queued claim owns the lock.
func (c *claim) await(ctx context.Context) error {
	ctx, stop := either(ctx, c.session.ctx)
	defer stop()
	attempt, token := uint64(0), c.state.Token
	return c.client.retry(ctx, func(bound context.Context, via *route) error {
		attempt++
		request := &pb.LockAcquireRequest{
			Name: []byte(c.name), SessionId: c.session.id, Mode: c.mode, Permits: c.permits,
			Value: []byte(c.value), Attempt: attempt, Queued: true,
		}
		var reply pb.LockAcquireResponse
		// The call outlives its route. Cancelling it before the next one arrives would cost the
		// claim its place.
		detached, cancel := either(context.WithoutCancel(bound), ctx)
		answer := make(chan error, 1)
		c.client.tasks.Go(func() {
			defer cancel()
			answer <- via.invoke(detached, pb.Lock_Acquire_FullMethodName, request, &reply)
		})
		var check <-chan time.Time
		for sent := time.Now(); ; {
			if !via.isDirect {
				check = time.After(grantCheck)
			}
			select {
			case err := <-answer:
				c.state, c.history = reply.Claim, via.history
				return err
			case <-bound.Done():
			case <-check:
				isFine := time.Since(sent) < repeatInterval && (!via.host.isBalanced.Load() || c.stillWaits(bound, via, token))
				if isFine || len(answer) > 0 {
					continue
				}
			}
			time.AfterFunc(lingering, cancel)
			return errReopen
		}
	})
}

// stillWaits returns false if the claim owns the lock, or if the question meets a hung member.
func (c *claim) stillWaits(ctx context.Context, via *route, token uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, pingInterval)
	defer cancel()
	request := &pb.LockValidateRequest{Name: []byte(c.name), Token: token, Consistency: pb.Consistency_CONSISTENCY_STALE}
	var reply pb.LockValidateResponse
	err := via.invoke(ctx, pb.Lock_Validate_FullMethodName, request, &reply)
	return !reply.Owner && !refusal(err).isTransient()
}
