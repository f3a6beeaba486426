package ringfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

var errRevoked = errors.New("it was released by force, or the cluster no longer has it")

// A Lock is a granted lock, or one term of a leader. Locks aren't reentrant.
type Lock struct {
	claim *claim
	// ctx tells the work to stop. At a clean stop writable lasts longer, for the last writes.
	ctx, writable context.Context
	stop, end     context.CancelCauseFunc
	monitor       *monitor
	// Only the monitor uses it.
	watched bookmark
	// unhook makes the client forget the lock.
	unhook func() bool
	// This channel is closed when the newest call of Proclaim has ended.
	proclaiming atomic.Pointer[chan struct{}]

	once     sync.Once
	released <-chan closing
	loss     error
	waiting  sync.Once
	outcome  error
}

// WithLock waits for a lock, runs work, and releases the lock when work returns or panics. The
// work's context ends with ctx, and when the lock is lost. After a loss WithLock returns
// [ErrLockLost], joined with the work's error, even if the work succeeded.
//
// The lock's history shows a failure if the work returns an error or panics, or if its context ends.
func (c *Client) WithLock(ctx context.Context, name string, work func(context.Context, *Lock) error, options ...LockOption) error {
	if work == nil {
		return invalid("the work is nil")
	}
	wanted := c.newClaim(name, options)
	wanted.isScoped = true
	lock, err := wanted.acquire(ctx)
	if err != nil {
		return err
	}
	return withLoss(lock.run(ctx, func(ctx context.Context, lock *Lock) error {
		_, err := lock.judge(ctx, kindJob, work)
		return err
	}))
}

func withLoss(err, loss error) error {
	if loss == nil || errors.Is(err, loss) {
		return err
	}
	return errors.Join(loss, err)
}

// Lock waits for a lock, through any outage. ctx limits only the wait: if it ends first, the
// client withdraws the claim. Work under [Lock.Context], and call [Lock.Release] even after a loss.
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.newClaim(name, options).acquire(ctx)
}

// TryLock is like [Client.Lock], but returns [ErrLockHeld] instead of waiting.
func (c *Client) TryLock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	ctx, cancel := c.request(ctx)
	defer cancel()
	wanted := c.newClaim(name, options)
	wanted.onlyIfFree = true
	return wanted.acquire(ctx)
}

func newLock(caller context.Context, granted *claim) *Lock {
	l, client, lease := &Lock{claim: granted}, granted.client, granted.session
	l.writable, l.end = context.WithCancelCause(context.WithoutCancel(caller))
	l.ctx, l.stop = context.WithCancelCause(l.around(l.writable))
	lease.token.Store(l.Token())
	l.watched = bookmark{history: granted.history, next: l.Token() + 1}
	l.monitor = client.monitorFor(l)
	context.AfterFunc(lease.ctx, func() {
		l.err()
		l.monitor.remove(l)
		// Work that hangs never returns the loss to its caller.
		if loss := context.Cause(l.writable); errors.Is(loss, ErrLockLost) {
			client.log.Warn("ringfence: a lock was lost", "lock", l.Name(), "token", l.Token(), "cause", loss)
		}
	})
	l.unhook = context.AfterFunc(client.open, func() {
		l.err()
		if !granted.isScoped {
			// The work may still run, and may never release the lock. Leave it to its TTL.
			client.renewer.remove(lease)
			context.AfterFunc(lease.ctx, func() { l.finish(false) })
		}
	})
	if granted.maxIdle != nil {
		l.limitIdle(*granted.maxIdle)
	}
	return l
}

// Name returns the name of the lock or the election.
func (l *Lock) Name() string { return l.claim.name }

// Token returns the fencing token, which is greater than that of every earlier holder.
func (l *Lock) Token() uint64 { return l.claim.state.Token }

// Context ends when the lock is lost or released. [context.Cause] gives the reason.
func (l *Lock) Context() context.Context { return leaseContext{l.ctx, l.err} }

// Held reports whether the lock is still held. It reads the clock and sends no request, so it is
// right just after a long pause of the process.
func (l *Lock) Held() bool { return l.err() == nil }

// Err is like [Lock.Held]. It returns nil, [ErrReleased], or [ErrLockLost] with the reason. It
// counts as [Lock.Progress].
func (l *Lock) Err() error {
	l.Progress()
	return l.err()
}

func (l *Lock) err() error {
	if l.checkWritable() == nil && l.claim.client.open.Err() != nil {
		l.stop(l.lost(ErrClosed))
	}
	return context.Cause(l.ctx)
}

// Sleep pauses the work. It returns the error of [Lock.Err] or the cause of ctx as soon as there
// is one.
func (l *Lock) Sleep(ctx context.Context, duration time.Duration) error {
	defer l.claim.session.pauseIdle()()
	limited, cancel := either(ctx, l.ctx)
	defer cancel()
	sleep(limited, duration)
	return cmp.Or(l.err(), context.Cause(ctx))
}

// checkWritable is like Err, but returns nil while a closing client still has the claim.
func (l *Lock) checkWritable() error {
	if err := l.claim.session.check(); err != nil {
		l.lose(err)
	}
	return context.Cause(l.writable)
}

func (l *Lock) lost(reason error) error {
	return lossError{fmt.Errorf("%w: %q: %w", ErrLockLost, l.Name(), reason), l.claim.session.id}
}

// A lossError tells the losses of two locks apart, even if they have the same name.
type lossError struct {
	error
	session uint64
}

func (e lossError) Unwrap() error { return e.error }

func (l *Lock) lose(reason error) {
	if l.writable.Err() == nil {
		loss := l.lost(reason)
		if around, ok := l.writable.Value(campaignAround{}).(*campaign); ok {
			around.innerLoss.Store(&loss)
		}
		l.end(loss)
	}
}

// revoke notes that the cluster no longer has the claim.
func (l *Lock) revoke() {
	l.lose(errRevoked)
	l.claim.session.end(errRevoked)
}

// finish ends the lock's use of the client.
func (l *Lock) finish(release bool) {
	l.once.Do(func() {
		l.loss = l.err()
		l.end(ErrReleased)
		if release {
			l.released = l.claim.session.closeAfter(context.Cause(l.writable))
		}
		l.claim.client.users.Done()
	})
}

// Release gives the lock up. Its only error is [ErrLockLost]: the work may then have overlapped
// with another holder's. In an outage it returns after the client's timeout, and the client keeps
// trying. Further calls return the same result.
func (l *Lock) Release() error {
	l.waiting.Do(func() {
		l.unhook()
		l.finish(true)
		if l.outcome = l.loss; l.released == nil || errors.Is(l.loss, errLeaseOver) {
			return
		}
		client := l.claim.client
		ctx, cancel := context.WithTimeout(context.Background(), client.timeout)
		defer cancel()
		var result closing
		select {
		case result = <-l.released:
		case <-ctx.Done():
			result.err = client.whyEnded(ctx, "no answer")
		}
		if result.err != nil {
			client.log.Warn("ringfence: a released lock may stay until its TTL", "lock", l.Name(), "error", result.err)
		} else if result.wasEmpty && l.loss == nil {
			l.outcome = l.lost(errRevoked)
		}
	})
	return l.outcome
}

func (l *Lock) run(ctx context.Context, work func(context.Context, *Lock) error) (err, loss error) {
	defer func() { loss = l.Release() }()
	checkOuter, _ := ctx.Value(leaseCheck{}).(func() error)
	ctx, cancel := context.WithCancelCause(l.around(ctx))
	defer cancel(ErrReleased)
	check := func() error {
		if checkOuter != nil {
			checkOuter() // A loss ends the outer context, and ctx with it.
		}
		err := l.err()
		if err != nil {
			cancel(err)
		}
		return err
	}
	defer context.AfterFunc(l.ctx, func() { check() })()
	if check(); ctx.Err() != nil {
		return context.Cause(ctx), nil
	}
	return work(leaseContext{ctx, check}, l), nil
}

// lockAround is the context key under which a waiter finds a lock that its caller holds.
type lockAround struct {
	client *Client
	name   string
}

func (l *Lock) around(ctx context.Context) context.Context {
	return context.WithValue(ctx, lockAround{l.claim.client, l.Name()}, l)
}

// A leaseContext reads the clock at each use. After a pause, the work may run before any timer.
type leaseContext struct {
	context.Context
	check func() error
}

// leaseCheck is the context key under which an inner lock finds the check of the one around it.
type leaseCheck struct{}

func (c leaseContext) Value(key any) any {
	if key == (leaseCheck{}) {
		return c.check
	}
	return c.Context.Value(key)
}

func (c leaseContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

func (c leaseContext) Err() error {
	c.check()
	return c.Context.Err()
}
