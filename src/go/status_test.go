package ringfence_test

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"ringfence"
	"ringfence/ringfencetest"
)

func TestTheStatusShowsTheLastErrorOfACampaignThatKeepsGoing(t *testing.T) {
	var status ringfence.CampaignStatus
	client := ringfencetest.Start(t).Client()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	equal(t, status.State(), ringfence.Waiting)
	is(t, client.Election("boss").Lead(ctx, "me", func(context.Context, *ringfence.Lock) error {
		equal(t, status.State(), ringfence.Leading)
		if status.LastError() == nil {
			return os.ErrExist
		}
		is(t, status.LastError(), os.ErrExist)
		stop()
		return os.ErrPermission
	}, long, ringfence.WithKeepGoing(), ringfence.WithStatus(&status)), os.ErrPermission)
	equal(t, status.State(), ringfence.Ended)
	is(t, status.LastError(), os.ErrPermission)
	is(t, errorOf(client.Lock(t.Context(), "job", ringfence.WithKeepGoing())), ringfence.ErrInvalid, "only Lead")
}

func TestWorkThatOutlivesItsTermIsHung(t *testing.T) {
	var status ringfence.CampaignStatus
	client := ringfencetest.Start(t).Client()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	is(t, client.Election("boss").Lead(ctx, "me", func(_ context.Context, term *ringfence.Lock) error {
		term.Expire()
		for status.State() == ringfence.Stopping {
			time.Sleep(10 * time.Millisecond)
		}
		equal(t, status.State(), ringfence.Hung)
		stop()
		return nil
	}, ringfence.WithTTL(2*time.Second), ringfence.WithStatus(&status)), context.Canceled)
}

func TestTheLogAndTheStatusNameTheIdleLimitWhileTheWorkStillHangs(t *testing.T) {
	var status ringfence.CampaignStatus
	logged := make(chan struct{})
	client := ringfencetest.Start(t).Client(onLog("made no progress", sync.OnceFunc(func() { close(logged) })))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	client.Election("boss").Lead(ctx, "me", func(context.Context, *ringfence.Lock) error {
		defer stop()
		select {
		case <-logged:
		case <-time.After(time.Minute):
			t.Error("nothing was logged")
		}
		is(t, status.LastError(), ringfence.ErrLockLost, "made no progress")
		return nil
	}, long, ringfence.WithMaxIdle(time.Second), ringfence.WithStatus(&status))
	is(t, status.LastError(), context.Canceled)
}
