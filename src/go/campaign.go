package ringfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	pb "ringfence/ringfencepb"
)

const (
	// No term follows another without this pause.
	termPause = 100 * time.Millisecond
	// The pause after a failed term doubles between these limits, so that others get their turn.
	failurePauseMin, failurePauseMax = 500 * time.Millisecond, 5 * time.Second
	// A shorter term has ended at once, probably because of the work.
	shortTerm = 500 * time.Millisecond
	// After a term of this length, the pauses start again at their shortest.
	steadyTerm = 10 * time.Second
)

// WithKeepGoing makes [Election.Lead] go on after the work has returned, failed or panicked. The
// candidate resigns, and campaigns again after a pause that failures grow from 0.5 to 5 seconds.
func WithKeepGoing() LockOption { return WithKeepGoingIf(func(error) bool { return true }) }

// WithKeepGoingIf is like [WithKeepGoing], but asks about each error that would end the campaign.
// The candidate has resigned by then. If decide returns false, [Election.Lead] returns the error,
// or passes the panic on.
func WithKeepGoingIf(decide func(error) bool) LockOption {
	return func(c *claim) { c.keepsGoing = &decide }
}

// Lead campaigns, and runs work in each term. The work's context ends when the term does. After a
// loss, Lead waits for the work to return, logs its error, and campaigns again, through any outage.
//
// If the work returns while it still leads, Lead resigns and returns the work's result, unless
// [WithKeepGoing] or [WithKeepGoingIf] is set. [ErrUnavailable], [ErrUnknownOutcome], a refused
// login and [ErrLockLost], as from a nested lock, always end only the term, unless the same lock's
// loss has ended the term before.
//
// When ctx ends or the client closes, the candidate keeps its lease until the work returns, so the
// work can save its state with [context.WithoutCancel]. If that fails, Lead returns the error.
//
// Lead also returns if the cluster refuses the candidate's first claim, except for a stale login or
// a full cluster. Later refusals are logged, and the campaign goes on.
func (e *Election) Lead(ctx context.Context, value string, work func(context.Context, *Lock) error, options ...LockOption) (err error) {
	c := &campaign{wanted: e.client.newClaim(e.name, options)}
	c.wanted.value, c.wanted.isScoped = value, true
	c.status = cmp.Or(c.wanted.status, &CampaignStatus{})
	if c.wanted.keepsGoing != nil {
		c.keepsGoing = *c.wanted.keepsGoing
	}
	c.wanted.keepsGoing, c.wanted.status = nil, nil
	c.status.begin(e.client)
	err = errNoReturn
	defer func() { c.end(ctx, err) }()
	if work == nil {
		return invalid("the work is nil")
	}
	if c.wanted.mode != pb.LockMode_LOCK_MODE_EXCLUSIVE {
		return invalid("an election has one leader, so it takes neither WithShared nor WithPermits")
	}
	err = c.run(context.WithValue(ctx, campaignAround{}, c), work)
	if recovered, ok := errors.AsType[*panicError](err); ok {
		panic(recovered.value)
	}
	return err
}

var errNoReturn = errors.New("ringfence: the leader's work has panicked, or ended its goroutine")

// A panicError stands for a panic of the work, in a campaign that may keep going.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string {
	return fmt.Sprintf("ringfence: the leader's work has panicked: %v\n%s", e.value, e.stack)
}

// A campaign is one call of Lead.
type campaign struct {
	wanted     *claim
	keepsGoing func(error) bool
	status     *CampaignStatus

	wasAccepted bool
	// The pause after the last term if it failed, or 0.
	failurePause time.Duration
	// The session of the lock whose loss ended the last term, or 0.
	lastLost uint64
	// The latest loss in this term, of a lock that was taken with the work's context.
	innerLoss atomic.Pointer[error]
}

// campaignAround is the context key under which a nested lock finds the campaign.
type campaignAround struct{}

func (c *campaign) run(ctx context.Context, work func(context.Context, *Lock) error) error {
	client := c.wanted.client
	log := client.log.With("election", c.wanted.name)
	for {
		term, err := c.win(ctx)
		if err != nil {
			return err
		}
		log.Info("ringfence: the candidate leads", "token", term.Token())
		length, err, loss := c.serve(ctx, term, work)
		if loss == nil {
			log.Info("ringfence: the leader has resigned", "token", term.Token())
		}
		isRepeated := c.repeatsLoss(err)
		switch {
		case ctx.Err() != nil || client.open.Err() != nil:
			return resultAtStop(ctx, err, loss)
		case loss != nil:
		case err == nil:
			if length < shortTerm {
				log.Warn("ringfence: the leader's work returned at once, so the candidate resigned; keep it running for as long as it should lead")
			}
			if c.keepsGoing == nil {
				return nil
			}
			c.pause(ctx, c.nextPause(length, false))
			continue
		case (isRepeated || !isSetback(err)) && (c.keepsGoing == nil || !c.keepsGoing(err)):
			return err
		}
		c.status.note(withLoss(err, loss))
		log.Warn("ringfence: a term of leadership ended", "cause", cmp.Or(loss, err), "result", err)
		c.pause(ctx, c.nextPause(length, loss == nil))
	}
}

// end reports the campaign's end. The program's own stop is no cause for an alarm.
func (c *campaign) end(ctx context.Context, err error) {
	c.status.end(err)
	report := c.wanted.client.log.Error
	if err == nil || errors.Is(err, context.Cause(ctx)) || errors.Is(err, ctx.Err()) || errors.Is(err, ErrClosed) {
		report = c.wanted.client.log.Info
	}
	report("ringfence: the campaign has ended", "election", c.wanted.name, "cause", cmp.Or[any](err, "its work has returned"))
}

// win waits for a term.
func (c *campaign) win(ctx context.Context) (*Lock, error) {
	var problem string
	for {
		attempt := *c.wanted
		term, err := attempt.acquire(ctx)
		if attempt.session != nil {
			c.wasAccepted, problem = true, ""
		}
		refused, isRefused := errors.AsType[*RefusedError](err)
		if !isRefused || !c.wasAccepted && !refused.mayPass() {
			return term, err
		}
		if refused.Reason != problem {
			attempt.client.log.Warn("ringfence: a candidate can't lead, and keeps trying", "election", attempt.name, "error", err)
		}
		problem = refused.Reason
		c.status.note(err)
		c.pause(ctx, refusalPause)
	}
}

// serve runs the work and resigns. The length leaves out the time for resigning.
func (c *campaign) serve(ctx context.Context, term *Lock, work func(context.Context, *Lock) error) (length time.Duration, err, loss error) {
	begun := time.Now()
	c.innerLoss.Store(nil)
	err, loss = term.run(ctx, func(ctx context.Context, term *Lock) (err error) {
		defer c.status.follow(term)()
		defer func() { length = time.Since(begun) }()
		if c.keepsGoing != nil {
			defer func() {
				if value := recover(); value != nil {
					err = &panicError{value, debug.Stack()}
				}
			}()
		}
		_, err = term.judge(ctx, kindTerm, work)
		return err
	})
	// Most code reports an ended context as context.Canceled, and drops its cause.
	if inner := c.innerLoss.Load(); inner != nil && loss == nil && ctx.Err() == nil && errors.Is(err, context.Canceled) {
		err = withLoss(err, *inner)
	}
	return length, err, loss
}

// repeatsLoss reports whether the same lock's loss has ended the term before. No new term brings
// back a lock that was taken outside the campaign.
func (c *campaign) repeatsLoss(err error) bool {
	inner, isLoss := errors.AsType[lossError](err)
	isRepeated := isLoss && inner.session == c.lastLost
	c.lastLost = inner.session
	return isRepeated
}

// isSetback reports whether the error is the client's own, and a later term may not have it.
func isSetback(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrUnknownOutcome) || errors.Is(err, ErrLockLost) ||
		errors.Is(err, errStaleLogin)
}

// resultAtStop returns Lead's result after ctx has ended or the client has closed. It keeps the
// work's error, which may be that of its last save.
func resultAtStop(ctx context.Context, err, loss error) error {
	if loss == nil {
		return err
	}
	stop := cmp.Or(context.Cause(ctx), ErrClosed)
	switch {
	case err == nil || errors.Is(err, stop) || errors.Is(err, ErrClosed):
		return stop
	case ctx.Err() != nil && !errors.Is(loss, ErrClosed):
		// The loss may have cancelled a save under the term's context, and a driver won't say so.
		return withLoss(err, loss)
	case errors.Is(err, context.Canceled):
		return stop
	case ctx.Err() == nil:
		return errors.Join(stop, err)
	}
	return err
}

// nextPause treats an early loss as a failure, because a fence's stale token ends each term so.
func (c *campaign) nextPause(length time.Duration, hasFailed bool) time.Duration {
	switch {
	case !hasFailed && length >= shortTerm:
		c.failurePause = 0
	case length >= steadyTerm:
		c.failurePause = failurePauseMin
	default:
		c.failurePause = min(max(2*c.failurePause, failurePauseMin), failurePauseMax)
	}
	return max(c.failurePause, termPause)
}

func (c *campaign) pause(ctx context.Context, duration time.Duration) {
	ctx, cancel := either(ctx, c.wanted.client.open)
	defer cancel()
	sleep(ctx, duration)
}
