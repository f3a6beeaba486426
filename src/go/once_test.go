package ringfence_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"ringfence"
	pb "ringfence/ringfencepb"
	"ringfence/ringfencetest"
)

func succeed(context.Context, *ringfence.Lock) error { return nil }

func TestOnceRefusesBadArgumentsEvenForAFinishedRun(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	equal(t, must(client.Once(ctx, "run", succeed, long)), true)
	is(t, errorOf(client.Once(ctx, "run", nil)), ringfence.ErrInvalid, "job")
	is(t, errorOf(client.Once(ctx, "", succeed)), ringfence.ErrInvalid, "name")
	is(t, errorOf(client.Once(ctx, "run", succeed, ringfence.WithTTL(0))), ringfence.ErrInvalid, "TTL")
	is(t, errorOf(client.Once(ctx, "run", succeed, ringfence.WithKeep(0))), ringfence.ErrInvalid, "keep")
	is(t, errorOf(client.Once(ctx, "run", succeed, ringfence.WithShared())), ringfence.ErrInvalid, "WithShared")
	is(t, errorOf(client.Lock(ctx, "run", ringfence.WithKeep(time.Hour))), ringfence.ErrInvalid, "only Once")
}

func TestOnceLeavesNothingAfterAFailureAPanicOrAHang(t *testing.T) {
	server := ringfencetest.Start(t)
	ctx, client := t.Context(), server.Client()
	is(t, errorOf(client.Once(ctx, "run", func(context.Context, *ringfence.Lock) error { return os.ErrExist }, long)), os.ErrExist)
	hang := func(ctx context.Context, _ *ringfence.Lock) error {
		<-ctx.Done()
		return nil
	}
	for _, limit := range []time.Duration{time.Nanosecond, 300 * time.Millisecond} {
		is(t, errorOf(client.Once(ctx, "run", hang, long, ringfence.WithMaxHold(limit))), ringfence.ErrLockLost, "longest hold")
	}
	func() {
		defer func() { equal(t, recover(), "oops") }()
		client.Once(ctx, "run", func(context.Context, *ringfence.Lock) error { panic("oops") }, long)
	}()
	is(t, client.Close(), nil)
	equal(t, len(must(server.Client().KV().List(ctx, "run"))), 0)
}

func TestASuccessOutlivesItsClientAndTheFirstSessionOfItsMark(t *testing.T) {
	server, name := ringfencetest.Start(t), strings.Repeat("€", 300)
	ctx, client := t.Context(), server.Client()
	equal(t, must(client.Once(ctx, name, func(context.Context, *ringfence.Lock) error {
		mark := must(pb.NewKvClient(client.Conn()).Range(ctx, &pb.RangeRequest{Key: []byte(name + "~once")})).Kvs[0]
		must(pb.NewSessionClient(client.Conn()).Close(ctx, &pb.SessionCloseRequest{SessionId: mark.SessionId}))
		server.Outage(func() {})
		return nil
	}, long, ringfence.WithKeep(time.Hour))), true)
	is(t, client.Close(), nil)
	equal(t, must(server.Client().Once(ctx, name, succeed, long)), false)
}

func TestARunIsForgottenAfterItsKeepTime(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	// A dead caller's mark. With it, even a slow call may begin.
	must(client.KV().Put(ctx, "run~once", []byte("running elsewhere")))
	equal(t, must(client.Once(ctx, "run", succeed, long, ringfence.WithKeep(3*time.Second))), true)
	for !must(client.Once(ctx, "run", succeed, long)) {
		time.Sleep(100 * time.Millisecond)
	}
}

func TestACallOlderThanItsKeepTimeRunsNothing(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	other, result := must(client.Lock(ctx, "run", long)), make(chan error)
	go func() { result <- errorOf(client.Once(ctx, "run", succeed, long, ringfence.WithKeep(time.Second))) }()
	for len(must(client.KV().List(ctx, "run/"))) < 2 {
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(time.Second)
	is(t, other.Release(), nil)
	is(t, <-result, context.DeadlineExceeded, "older")
}

func TestOnceThatSkipsDoesNotWaitOutAnOutage(t *testing.T) {
	server := ringfencetest.Start(t)
	client := must(ringfence.New(ringfence.WithoutEnvironment(), ringfence.WithEndpoints(server.Endpoint()), ringfence.WithTimeout(time.Second)))
	defer client.Close()
	server.Outage(func() {
		is(t, errorOf(client.Once(t.Context(), "run", succeed, ringfence.WithSkipIfBusy())), ringfence.ErrUnavailable)
	})
	is(t, errorOf(client.Lock(t.Context(), "run", ringfence.WithSkipIfBusy())), ringfence.ErrInvalid, "only Once")
}
