package ringfence

import (
	"context"
	"errors"
)

// A workKind says what a request to stop means for the work under a lock.
type workKind int

const (
	// A job has an end of its own, so a stop cuts it short, whatever it then returns.
	kindJob workKind = iota
	// A term lasts until it is told to stop.
	kindTerm
)

// judge runs the work, and notes a failure for the lock's history. It notes no success, because a
// busy lock would push the successes of [Client.Once] out of that history.
func (l *Lock) judge(ctx context.Context, kind workKind, work func(context.Context, *Lock) error) (hasFailed bool, err error) {
	// This stays if the work panics, or ends its goroutine.
	hasFailed = true
	defer func() {
		if hasFailed {
			l.claim.session.setOutcome(false)
		}
	}()
	err = work(ctx, l)
	if kind == kindTerm {
		return err != nil && !isStopNotice(ctx, err), err
	}
	return err != nil || ctx.Err() != nil, err
}

// isStopNotice reports whether the error only passes on that the work was told to stop.
func isStopNotice(ctx context.Context, err error) bool {
	return ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx)) || errors.Is(err, ErrClosed))
}
