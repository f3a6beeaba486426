// These tests cover what a long-running service meets: nested locks, stops, names and balancers.
package ringfence_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ringfence"
	pb "ringfence/ringfencepb"
	"ringfence/ringfencetest"
)

func TestAnInnerLockReadsTheClockOfTheOuterOne(t *testing.T) {
	client := ringfencetest.Start(t).Client()
	is(t, client.WithLock(t.Context(), "outer", func(ctx context.Context, outer *ringfence.Lock) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return client.WithLock(ctx, "inner", func(ctx context.Context, _ *ringfence.Lock) error {
			outer.Expire()
			is(t, context.Cause(ctx), ringfence.ErrLockLost, "outer")
			return nil
		}, long)
	}, long), ringfence.ErrLockLost)
}

func TestTheLossOfALockFromOutsideEndsTheCampaignInItsSecondTerm(t *testing.T) {
	client, terms := ringfencetest.Start(t).Client(), 0
	outside := must(client.Lock(t.Context(), "outside", long))
	defer outside.Release()
	outside.Expire()
	is(t, client.Election("boss").Lead(t.Context(), "me", func(context.Context, *ringfence.Lock) error {
		terms++
		return outside.Err()
	}, long), ringfence.ErrLockLost, "outside")
	equal(t, terms, 2)
}

func TestTheLastWriteSucceedsWhileTheClientCloses(t *testing.T) {
	server := ringfencetest.Start(t)
	client := server.Client()
	is(t, client.WithLock(t.Context(), "job", func(ctx context.Context, lock *ringfence.Lock) error {
		go client.Close()
		<-ctx.Done()
		is(t, errorOf(lock.KV().Put(t.Context(), "position", nil)), nil)
		return nil
	}, long), ringfence.ErrClosed)
	is(t, must(server.Client().TryLock(t.Context(), "job", long)).Release(), nil)
}

func TestTheLongestHoldFreesTheLockOfAHungJob(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	is(t, errorOf(client.Lock(ctx, "job", ringfence.WithMaxHold(0))), ringfence.ErrInvalid, "longest hold")
	hung := must(client.Lock(ctx, "job", ringfence.WithTTL(3*time.Second), ringfence.WithMaxHold(time.Millisecond)))
	<-hung.Context().Done()
	is(t, errorOf(hung.KV().Put(ctx, "key", nil)), ringfence.ErrLockLost, "longest hold")
	is(t, must(client.Lock(ctx, "job", long)).Release(), nil)
	is(t, hung.Release(), ringfence.ErrLockLost, "longest hold")
}

func TestTheHistoryShowsTheLongestHoldAsALoss(t *testing.T) {
	server := ringfencetest.Start(t)
	ctx, client := t.Context(), server.Client()
	late := must(client.Lock(ctx, "job", long, ringfence.WithMaxHold(time.Millisecond)))
	<-late.Context().Done()
	is(t, late.Release(), ringfence.ErrLockLost)
	is(t, must(client.Lock(ctx, "job", long, ringfence.WithMaxHold(time.Hour))).Release(), nil)
	cli := cmp.Or(os.Getenv("RINGFENCE_CLI"), "ringfence")
	lost := must(exec.Command(cli, "--json", "--timeout=60s", "--endpoints", server.Endpoint(), "lock", "history").Output())
	equal(t, strings.Count(string(lost), `"max-hold"`), 1)
}

func TestARegisteredKeyLivesAsLongAsItsClient(t *testing.T) {
	server := ringfencetest.Start(t)
	ctx, client, other := t.Context(), server.Client(), server.Client()
	is(t, errorOf(client.Register(ctx, "", nil, time.Hour)), ringfence.ErrInvalid, "key")
	must(client.Register(ctx, "web/1", nil, time.Hour)).Close()
	is(t, errorOf(other.KV().Get(ctx, "web/1")), ringfence.ErrNotFound)

	must(client.Register(ctx, "web/2", []byte("here"), 3*time.Second))
	for change, err := range other.Watch(ctx, "web/", ringfence.WithSnapshot()) {
		if event := must(change, err).Events[0]; change.Snapshot {
			key := must(pb.NewKvClient(other.Conn()).Range(ctx, &pb.RangeRequest{Key: []byte(event.Key)})).Kvs[0]
			must(pb.NewSessionClient(other.Conn()).Close(ctx, &pb.SessionCloseRequest{SessionId: key.SessionId}))
		} else if !event.Deleted {
			equal(t, string(event.Value), "here")
			break
		}
	}
	is(t, client.Close(), nil)
	is(t, errorOf(other.KV().Get(ctx, "web/2")), ringfence.ErrNotFound)
}

// fakeTx has the methods of pgx.Tx, whose Exec returns a type of pgx.
type fakeTx struct {
	err          error
	isRolledBack bool
}

func (tx *fakeTx) Exec(context.Context, string, ...any) (struct{}, error) { return struct{}{}, tx.err }

func (tx *fakeTx) Rollback(context.Context) error {
	tx.isRolledBack = true
	return nil
}

func TestAStaleTokenRollsAPgxTransactionBack(t *testing.T) {
	lock := must(ringfencetest.Start(t).Client().Lock(t.Context(), "job", long))
	defer lock.Release()
	good, stale := &fakeTx{}, &fakeTx{err: errors.New("ringfence: stale token")}
	is(t, ringfence.FencePgx(t.Context(), lock, good), nil)
	is(t, ringfence.FencePgx(t.Context(), lock, stale), ringfence.ErrLockLost)
	equal(t, [2]bool{good.isRolledBack, stale.isRolledBack}, [2]bool{false, true})
}

func listen(t *testing.T, address string) net.Listener {
	listener := must(net.Listen("tcp", address))
	t.Cleanup(func() { listener.Close() })
	return listener
}

func TestTheClientTriesEachAddressAndKeepsThemWithoutANameServer(t *testing.T) {
	server := ringfencetest.Start(t)
	_, port, _ := strings.Cut(server.Endpoint(), ":")
	listen(t, "127.0.0.2:"+port) // It never answers.
	var hasAnswered atomic.Bool
	client := server.Client(ringfence.WithEndpoints("all.test:"+port), ringfence.WithLookup(func(context.Context, string) ([]string, error) {
		if hasAnswered.Swap(true) {
			return nil, errors.New("the name server is down")
		}
		return []string{"127.0.0.2", "127.0.0.1"}, nil
	}))
	must(client.KV().Put(t.Context(), "key", nil))
	server.Outage(func() { time.Sleep(time.Second) })
	must(client.KV().Get(t.Context(), "key"))
}

func relay(near net.Conn, address string) {
	defer near.Close()
	if far, err := net.Dial("tcp", address); err == nil {
		defer far.Close()
		go io.Copy(near, far)
		io.Copy(far, near)
	}
}

func TestTheClientDialsAgainWhileAConnectionIsSilent(t *testing.T) {
	server, balancer := ringfencetest.Start(t), listen(t, "127.0.0.1:0")
	client := server.Client(ringfence.WithEndpoints(balancer.Addr().String()))
	silent := must(balancer.Accept())
	defer silent.Close()
	second := must(balancer.Accept())
	silent.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	is(t, errorOf(io.ReadAll(silent)), os.ErrDeadlineExceeded)
	// On a busy machine, the client may replace the second connection before it has an answer.
	go func() {
		for near, err := second, error(nil); err == nil; near, err = balancer.Accept() {
			go relay(near, server.Endpoint())
		}
	}()
	must(client.KV().Put(t.Context(), "key", nil))
}
