// The conformance suite covers faults. These tests cover the rest of the API.
package ringfence_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"ringfence"
	"ringfence/ringfencetest"
)

var long = ringfence.WithTTL(time.Hour)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func is(t *testing.T, err, wanted error, words ...string) {
	t.Helper()
	if !errors.Is(err, wanted) || !strings.Contains(fmt.Sprint(err), strings.Join(words, "")) {
		t.Errorf("got %v, want %v %q", err, wanted, words)
	}
}

func equal[T comparable](t *testing.T, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Errorf("got %v, want %v", got, wanted)
	}
}

func TestModesAndLimitedWaits(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	for range 2 {
		defer must(client.TryLock(ctx, "shared", long, ringfence.WithShared())).Release()
		defer must(client.TryLock(ctx, "pool", long, ringfence.WithPermits(2))).Release()
	}
	is(t, errorOf(client.TryLock(ctx, "shared")), ringfence.ErrLockHeld)
	is(t, errorOf(client.TryLock(ctx, "pool", ringfence.WithPermits(2))), ringfence.ErrLockHeld)
	refused, _ := errors.AsType[*ringfence.RefusedError](errorOf(client.Lock(ctx, "pool", ringfence.WithPermits(3))))
	equal(t, refused.Reason, "PERMITS_MISMATCH")
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	is(t, errorOf(client.Lock(short, "shared")), context.DeadlineExceeded)
}

func TestALossWinsOverSuccessAndAPanicReleases(t *testing.T) {
	server := ringfencetest.Start(t)
	ctx, client := t.Context(), server.Client()
	is(t, client.WithLock(ctx, "job", func(context.Context, *ringfence.Lock) error {
		server.Lose("job")
		return nil
	}, long), ringfence.ErrLockLost, "by force")
	func() {
		defer func() { equal(t, recover(), "oops") }()
		client.WithLock(ctx, "job", func(context.Context, *ringfence.Lock) error { panic("oops") }, long)
	}()
	lock := must(client.TryLock(ctx, "job", long))
	is(t, errors.Join(lock.Release(), lock.Release()), nil)
	is(t, errorOf(lock.KV().Put(ctx, "key", nil)), ringfence.ErrReleased)
}

func TestKeysAndLargeLists(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	kv := client.KV()
	is(t, errorOf(kv.Get(ctx, "ä")), ringfence.ErrNotFound)
	revision := must(kv.CompareAndSet(ctx, "ä", 0, []byte("one")))
	is(t, errorOf(kv.CompareAndSet(ctx, "ä", 0, nil)), ringfence.ErrConflict)
	must(kv.CompareAndSet(ctx, "ä", revision, []byte("two")))
	equal(t, string(must(kv.Get(ctx, "ä")).Value), "two")
	var writers sync.WaitGroup
	for i := range 200 {
		writers.Go(func() { must(kv.Put(ctx, fmt.Sprintf("big/%04092d", i), make([]byte, 20_000))) })
	}
	writers.Wait()
	equal(t, len(must(kv.List(ctx, "big/"))), 200)
	equal(t, len(must(kv.List(ctx, ""))), 201)
	for change, err := range client.Watch(ctx, "big/", ringfence.WithSnapshot()) {
		equal(t, len(must(change, err).Events), 200)
		break
	}
	equal(t, must(kv.Delete(ctx, "ä")), true)
	equal(t, must(kv.Delete(ctx, "ä")), false)
}

func TestAWatchNoticesARevisionOfAnotherCluster(t *testing.T) {
	server := ringfencetest.Start(t)
	ctx, client, writer := t.Context(), server.Client(), server.Client().KV()
	first := func(options ...ringfence.WatchOption) (ringfence.Change, error) {
		next, stop := iter.Pull2(client.Watch(ctx, "key", options...))
		defer stop()
		change, err, _ := next()
		return change, err
	}
	is(t, errorOf(first(ringfence.AfterRevision(1<<64-1))), ringfence.ErrCompacted, "only at revision")
	equal(t, must(first(ringfence.AfterRevision(1<<60), ringfence.WithSnapshot())).Snapshot, true)
	unseen, last := must(writer.Put(ctx, "key", nil)), must(writer.Put(ctx, "key", nil))
	equal(t, must(first(ringfence.AfterRevision(unseen))).Revision, last)
}

func TestAnObserverFollowsTheLeaderThroughAnOutage(t *testing.T) {
	server := ringfencetest.Start(t)
	ctx, election := t.Context(), server.Client().Election("boss")
	next, stop := iter.Pull2(election.Observe(ctx))
	defer stop()
	observed := func() *ringfence.Leader {
		leader, err, _ := next()
		return must(leader, err)
	}
	equal(t, observed(), nil)
	is(t, election.Lead(ctx, "me", func(ctx context.Context, term *ringfence.Lock) error {
		equal(t, observed().Token, term.Token())
		server.Outage(func() {})
		equal(t, must(election.Leader(ctx)).Value, "me")
		return os.ErrExist
	}, long), os.ErrExist)
	equal(t, observed(), nil)
}

func TestManyLocksShareAFewGoroutines(t *testing.T) {
	server := ringfencetest.Start(t)
	client, locks := server.Client(), make([]*ringfence.Lock, 1100)
	var group sync.WaitGroup
	for i := range locks {
		group.Go(func() { locks[i] = must(client.Lock(t.Context(), fmt.Sprint(i), long)) })
	}
	group.Wait()
	for _, lock := range []*ringfence.Lock{locks[0], locks[1099]} {
		server.Lose(lock.Name())
		<-lock.Context().Done()
	}
	equal(t, runtime.NumGoroutine() < 100, true)
	for i, lock := range locks {
		group.Go(func() { equal(t, lock.Release() == nil, i%1099 != 0) })
	}
	group.Wait()
}

func TestErrorsNameTheirCause(t *testing.T) {
	server := ringfencetest.Start(t)
	ctx, client := t.Context(), server.Client()
	is(t, errorOf(client.Lock(ctx, "")), ringfence.ErrInvalid, "name")
	is(t, errorOf(client.Lock(ctx, "a", ringfence.WithTTL(10))), ringfence.ErrInvalid, "10ns")
	is(t, errorOf(client.Lock(ctx, "a", ringfence.WithPermits(0))), ringfence.ErrInvalid, "permits")
	is(t, errorOf(client.Lock(ctx, "a", ringfence.WithPermits(2), ringfence.WithShared())), ringfence.ErrInvalid, "either")
	is(t, errorOf(client.KV().Put(ctx, "a", make([]byte, 5<<20))), ringfence.ErrInvalid, "bytes")
	for _, err := range client.Watch(ctx, "", ringfence.WithExactKey()) {
		is(t, err, ringfence.ErrInvalid, "key")
	}
	is(t, client.Close(), nil)
	is(t, errorOf(client.Lock(ctx, "a")), ringfence.ErrClosed)
	is(t, errorOf(client.KV().Put(ctx, "a", nil)), ringfence.ErrClosed)

	t.Setenv("RINGFENCE_ENDPOINTS", "\ufeff\"HTTP://"+server.Endpoint()+"/ ;\"\r")
	must(ringfence.Connect(ctx, ringfence.WithTimeout(time.Minute))).Close()
	server.Outage(func() {
		is(t, errorOf(ringfence.Connect(ctx, ringfence.WithTimeout(time.Second))), ringfence.ErrUnavailable, server.Endpoint())
	})
	prose := filepath.Join(t.TempDir(), "prose")
	is(t, os.WriteFile(prose, []byte("two words"), 0o600), nil)
	for words, option := range map[string]ringfence.Option{
		"host:port":        ringfence.WithEndpoints("localhost"),
		"65535":            ringfence.WithEndpoints("localhost:70000"),
		"no member":        ringfence.WithEndpoints(),
		"RINGFENCE_CACERT": ringfence.WithEndpoints("https://" + server.Endpoint()),
		"no PEM":           ringfence.WithCACert(prose),
		"not its contents": ringfence.WithCACert("-----BEGIN CERTIFICATE-----"),
		"one token":        ringfence.WithCredentials(prose),
		"prose.missing":    ringfence.WithCredentials(prose + ".missing"),
	} {
		is(t, errorOf(ringfence.New(option)), ringfence.ErrInvalid, words)
	}
}
