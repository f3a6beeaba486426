// These tests cover what ends a campaign, and what only ends a term.
package ringfence_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"ringfence"
	"ringfence/ringfencetest"
)

// A hook calls its function for each line of the log that has its words.
type hook struct {
	words string
	call  func()
}

func (h hook) Write(line []byte) (int, error) {
	if strings.Contains(string(line), h.words) {
		h.call()
	}
	return len(line), nil
}

func onLog(words string, call func()) ringfence.Option {
	return ringfence.WithLogger(slog.New(slog.NewTextHandler(hook{words, call}, nil)))
}

func TestANestedLossThatLooksCancelledEndsOnlyTheTerm(t *testing.T) {
	client, terms := ringfencetest.Start(t).Client(), 0
	is(t, client.Election("boss").Lead(t.Context(), "me", func(ctx context.Context, _ *ringfence.Lock) error {
		if terms++; terms == 2 {
			return context.Canceled
		}
		inner := must(client.Lock(ctx, "job", long))
		defer inner.Release()
		inner.Expire()
		return inner.Context().Err()
	}, long), context.Canceled)
	equal(t, terms, 2)
}

func TestTermsThatAreLostAtOnceFollowEachOtherWithAPause(t *testing.T) {
	client, begun, terms := ringfencetest.Start(t).Client(), time.Now(), 0
	is(t, client.Election("boss").Lead(t.Context(), "me", func(ctx context.Context, term *ringfence.Lock) error {
		if terms++; terms == 3 {
			return nil
		}
		return ringfence.FencePgx(ctx, term, &fakeTx{err: errors.New("ringfence: stale token")})
	}, long), nil)
	equal(t, time.Since(begun) >= time.Second, true)
}

func TestWorkThatReturnsAtOnceGetsAWarning(t *testing.T) {
	var warnings int
	client := ringfencetest.Start(t).Client(onLog("returned at once", func() { warnings++ }))
	is(t, client.Election("boss").Lead(t.Context(), "me", func(context.Context, *ringfence.Lock) error { return nil }, long), nil)
	equal(t, warnings, 1)
}

func TestWorkThatReturnsEndsOnlyTheTermOfACampaignThatKeepsGoing(t *testing.T) {
	client := ringfencetest.Start(t).Client()
	never := ringfence.WithKeepGoingIf(func(error) bool { return false })
	for _, option := range []ringfence.LockOption{ringfence.WithKeepGoing(), never} {
		var status ringfence.CampaignStatus
		var terms int
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		is(t, client.Election("boss").Lead(ctx, "me", func(context.Context, *ringfence.Lock) error {
			is(t, status.LastError(), nil)
			if terms++; terms == 2 {
				stop()
			}
			return nil
		}, long, option, ringfence.WithStatus(&status)), nil)
		equal(t, terms, 2)
	}
}

func TestAFailedLastSaveReachesTheCaller(t *testing.T) {
	client := ringfencetest.Start(t).Client()
	ctx, stop := context.WithCancel(t.Context())
	is(t, client.Election("lost").Lead(ctx, "me", func(ctx context.Context, term *ringfence.Lock) error {
		stop()
		term.Expire()
		return errorOf(term.KV().Put(context.WithoutCancel(ctx), "cursor", nil))
	}, long), ringfence.ErrLockLost)

	err := client.Election("closed").Lead(t.Context(), "me", func(ctx context.Context, _ *ringfence.Lock) error {
		go client.Close()
		<-ctx.Done()
		return os.ErrPermission
	}, long)
	is(t, err, ringfence.ErrClosed)
	is(t, err, os.ErrPermission)
}

// A database's driver reports an ended context as context.Canceled, and drops its cause.
func TestALossThatLooksCancelledIsNotTheSignalsStop(t *testing.T) {
	signal := errors.New("a signal")
	ctx, stop := context.WithCancelCause(t.Context())
	err := ringfencetest.Start(t).Client().Election("boss").Lead(ctx, "me", func(_ context.Context, term *ringfence.Lock) error {
		stop(signal)
		term.Expire()
		return term.Context().Err()
	}, long)
	is(t, err, ringfence.ErrLockLost)
	equal(t, errors.Is(err, signal), false)
}

// lib/pq reports a cancelled statement in the database's words, which blame the user.
func TestALossIsNamedBesideTheDriversOwnError(t *testing.T) {
	canceled := errors.New("canceling statement due to user request")
	ctx, stop := context.WithCancel(t.Context())
	err := ringfencetest.Start(t).Client().Election("boss").Lead(ctx, "me", func(_ context.Context, term *ringfence.Lock) error {
		stop()
		term.Expire()
		return canceled
	}, long)
	is(t, err, canceled)
	is(t, err, ringfence.ErrLockLost)
}

func TestAWaiterThatHangsLosesTheLockThatItWasGranted(t *testing.T) {
	server, hangs, wakes := ringfencetest.Start(t), make(chan bool), make(chan bool)
	// The waiter is in the queue when it writes this warning.
	client := server.Client(onLog("its own lock", func() {
		close(hangs)
		<-wakes
	}))
	defer close(wakes)
	outer := must(client.Lock(t.Context(), "job", long))
	ctx, cancel := context.WithCancel(context.WithoutCancel(outer.Context()))
	defer cancel()
	go client.Lock(ctx, "job", ringfence.WithTTL(time.Second), ringfence.WithMaxHold(time.Millisecond))
	<-hangs
	is(t, outer.Release(), nil)
	patient, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	is(t, server.Client().WithLock(patient, "job", func(context.Context, *ringfence.Lock) error { return nil }, long), nil)
}

func TestAPanicEndsOnlyTheTermUnlessTheProgramDecidesOtherwise(t *testing.T) {
	var ends, terms int
	client := ringfencetest.Start(t).Client(onLog("has ended\" election=boss", func() { ends++ }))
	var status ringfence.CampaignStatus
	defer func() {
		equal(t, recover(), any(2))
		equal(t, ends, 1)
		equal(t, strings.Contains(status.LastError().Error(), "panicked: 2"), true)
	}()
	once := ringfence.WithKeepGoingIf(func(error) bool { return terms == 1 })
	client.Election("boss").Lead(t.Context(), "me", func(context.Context, *ringfence.Lock) error {
		terms++
		panic(terms)
	}, long, once, ringfence.WithStatus(&status))
}

func TestHoldersFailsIfSomeDontFitInTheAnswer(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	note := ringfence.WithValue(strings.Repeat("x", 64<<10))
	for range 70 {
		defer must(client.Lock(ctx, "shared", long, ringfence.WithShared(), note)).Release()
	}
	_, err := client.Holders(ctx, "shared")
	var refused *ringfence.RefusedError
	equal(t, errors.As(err, &refused) && refused.Metadata["actual"] == "70", true)
}

func TestAbandonedProclamationsKeepTheirOrder(t *testing.T) {
	ctx, server := t.Context(), ringfencetest.Start(t)
	client := server.Client()
	term := must(client.Lock(ctx, "boss", long))
	defer term.Release()
	server.Outage(func() {
		for range 20 {
			short, cancel := context.WithTimeout(ctx, time.Millisecond)
			is(t, term.Proclaim(short, "early"), context.DeadlineExceeded)
			cancel()
		}
	})
	is(t, term.Proclaim(ctx, "last"), nil)
	equal(t, must(client.Holders(ctx, "boss"))[0].Value, "last")
	server.Lose("boss")
	is(t, term.Proclaim(ctx, "late"), ringfence.ErrLockLost)
	is(t, term.Sleep(ctx, time.Hour), ringfence.ErrLockLost)
}
