package ringfence

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "ringfence/ringfencepb"
)

// A frequent job has thousands of keepers, so their description is short.
const keeperOwner = "once"

// WithKeep sets how long the cluster remembers a run of [Client.Once], from its start: at least
// 500 ms. A caller that arrives later repeats the job. Without this option or [WithPeriod], the
// cluster remembers a run for ever.
func WithKeep(keep time.Duration) LockOption { return func(c *claim) { c.keep = &keep } }

// WithSkipIfBusy makes [Client.Once] return false instead of waiting for another caller. In an
// outage, Once returns [ErrUnavailable] after a third of the client's timeout.
func WithSkipIfBusy() LockOption { return func(c *claim) { c.skipsIfBusy = true } }

// Once runs job under the lock of this name, unless it has succeeded on any machine. For a job that
// recurs, give [WithPeriod]. Once waits while another caller runs the job, and through any outage.
// It returns true if this call has run the job and recorded its success.
//
// The next caller repeats a job that fails or panics, or whose context ends before it returns. The
// errors are those of [Client.WithLock]. A call that has waited for longer than its run is kept
// returns [context.DeadlineExceeded], because the cluster may have forgotten a success.
func (c *Client) Once(ctx context.Context, name string, job func(context.Context, *Lock) error, options ...LockOption) (ran bool, err error) {
	wanted := c.newClaim(name, options)
	called := time.Now()
	if err := wanted.applyPeriod(called); err != nil {
		return false, err
	}
	run := onceRun{client: c, mark: []byte(wanted.name + "~once"), called: called}
	if wanted.keep != nil {
		if run.keep = *wanted.keep; checkTTL(run.keep) != nil {
			return false, invalid("the time to keep a run must be at least 500ms, not %v", run.keep)
		}
	}
	wanted.keep = nil
	wanted.isScoped = true
	wanted.onlyIfFree = wanted.skipsIfBusy
	wanted.skipsIfBusy = false
	switch err := wanted.validate(); {
	case err != nil:
		return false, err
	case job == nil:
		return false, invalid("the job is nil")
	case wanted.mode != pb.LockMode_LOCK_MODE_EXCLUSIVE:
		return false, invalid("one caller runs the job, so Once takes neither WithShared nor WithPermits")
	}
	// A finished run needs no lock. After an outage, begin reads the mark again.
	waiting, cancel := wanted.limitWait(ctx)
	defer cancel()
	if _, err := run.read(waiting, c.KV()); err != nil && (wanted.onlyIfFree || !errors.Is(err, ErrUnavailable)) {
		return false, err
	}
	for !run.isDone {
		attempt := *wanted
		waiting, cancel := wanted.limitWait(ctx)
		lock, err := attempt.acquire(waiting)
		cancel()
		if errors.Is(err, ErrLockHeld) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		err, loss := lock.run(ctx, func(ctx context.Context, lock *Lock) error { return run.takeTurn(ctx, lock, job) })
		queuesAgain := loss != nil && !run.hasBegun && !errors.Is(loss, errHeldTooLong) && !errors.Is(loss, errIdle)
		if !run.isDone && !queuesAgain {
			return false, withLoss(err, loss)
		}
	}
	return run.hasBegun, nil
}

// limitWait keeps an outage from holding up a caller that skips, such as a scheduler.
func (c *claim) limitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if !c.onlyIfFree {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, c.client.timeout/3, errTimeout)
}

// A onceRun is one call of Once. All clients record a run in the same key, its mark, as
// docs/clients.md describes. The mark is written before the job and never grows, so a full cluster
// refuses a run before it begins.
type onceRun struct {
	client *Client
	mark   []byte
	called time.Time
	// How long the cluster is to remember the run; 0 means for ever.
	keep time.Duration
	// Unless it stays for ever, the mark expires with this session, which nobody renews after the run.
	keeper                      *session
	hasBegun, mayBeDone, isDone bool
}

func (r *onceRun) takeTurn(ctx context.Context, lock *Lock, job func(context.Context, *Lock) error) error {
	defer r.dropKeeper()
	if err := r.begin(ctx, lock); err != nil || r.isDone {
		return err
	}
	r.hasBegun = true
	if hasFailed, err := lock.judge(ctx, kindJob, job); hasFailed {
		return cmp.Or(err, context.Cause(ctx))
	}
	return r.finish(ctx, lock)
}

// read notes whether the run is done, and returns the mark's revision, or 0.
func (r *onceRun) read(ctx context.Context, kv KV) (uint64, error) {
	mark, err := kv.Get(ctx, string(r.mark))
	if errors.Is(err, ErrNotFound) {
		return 0, nil
	}
	r.isDone = bytes.HasPrefix(mark.Value, []byte("done"))
	return mark.ModRevision, err
}

// begin marks the run as running, unless it is done.
func (r *onceRun) begin(ctx context.Context, lock *Lock) error {
	var seen *uint64
	for {
		revision, err := r.read(ctx, lock.KV())
		switch {
		case err != nil || r.isDone:
			return err
		case revision == 0 && r.keep > 0 && max(time.Since(r.called), time.Since(r.called.Round(0))) >= r.keep:
			return fmt.Errorf("ringfence: the call for %q is older than the time to keep its run: %w", lock.Name(), context.DeadlineExceeded)
		case seen != nil && *seen == revision:
			// The mark is unchanged, so the comparison of the token has failed.
			lock.revoke()
			return lock.Err()
		}
		seen = &revision
		// With this comparison, a late copy of the request can't undo a success.
		unchanged := &pb.Compare{Key: r.mark, Target: &pb.Compare_ModRevision{ModRevision: revision}}
		isWritten, err := r.write(ctx, lock, "running", unchanged)
		if err != nil {
			return err
		}
		if ctx.Err() != nil || isWritten {
			return context.Cause(ctx)
		}
	}
}

// finish records the success while the lease lasts. After a stop it has the client's timeout.
func (r *onceRun) finish(caller context.Context, lock *Lock) error {
	ctx, cancel := lock.KV().request(context.WithoutCancel(caller))
	defer cancel()
	defer context.AfterFunc(caller, func() {
		sleep(ctx, r.client.timeout)
		cancel()
	})()
	r.mayBeDone = true
	var err error
	r.isDone, err = r.write(ctx, lock, "done")
	lock.claim.session.setOutcome(r.isDone)
	if err != nil && ctx.Err() != nil {
		lock.claim.session.outcome.Store(nil)
		return fmt.Errorf("%w: the job of %q has succeeded, but may run again: %w", ErrUnknownOutcome, lock.Name(), err)
	}
	if err == nil && !r.isDone {
		lock.revoke()
		return lock.Err()
	}
	return err
}

// write sets the mark if the lock is held and the conditions hold. The request is safe to repeat.
// It has no request id, so a missing session is always the one that the mark is bound to.
func (r *onceRun) write(ctx context.Context, lock *Lock, state string, conditions ...*pb.Compare) (bool, error) {
	holds := &pb.Compare{Key: []byte(lock.Name()), Target: &pb.Compare_Holds{Holds: lock.Token()}}
	request := &pb.TxnRequest{Compare: append(conditions, holds), Then: putOp(string(r.mark), []byte(state+" "+r.client.owner))}
	var reply pb.TxnResponse
	if r.keep == 0 {
		// Until the success, the mark ends with the lock, so a failed run leaves nothing.
		if state != "done" {
			request.Then[0].GetPut().SessionId = lock.claim.session.id
		}
		err := r.client.call(ctx, pb.Kv_Txn_FullMethodName, request, &reply)
		if isSessionGone(err) {
			return false, nil
		}
		return err == nil && reply.Succeeded, err
	}
	for isRetry := false; ; isRetry = true {
		var err error
		if r.keeper == nil {
			if r.keeper, err = r.client.openSession(ctx, r.keep, keeperOwner); err != nil {
				return false, err
			}
		}
		request.Then[0].GetPut().SessionId = r.keeper.id
		if err = r.client.call(ctx, pb.Kv_Txn_FullMethodName, request, &reply); isRetry || !isSessionGone(err) {
			return err == nil && reply.Succeeded, err
		}
		r.dropKeeper()
	}
}

// dropKeeper deletes the mark, unless it may record a success.
func (r *onceRun) dropKeeper() {
	if r.keeper != nil && (r.mayBeDone || r.isDone) {
		r.keeper.leave()
	} else if r.keeper != nil {
		r.keeper.close()
	}
	r.keeper = nil
}
