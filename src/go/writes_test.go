package ringfence_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ringfence"
	pb "ringfence/ringfencepb"
)

func refuse(code codes.Code, reason string) error {
	return must(status.New(code, "refused").WithDetails(&errdetails.ErrorInfo{Reason: reason})).Err()
}

func TestAWriteGoesWithoutANumberOnlyIfNoAttemptMayHaveWorked(t *testing.T) {
	full, lost := refuse(codes.ResourceExhausted, "STATE_FULL"), status.Error(codes.Unavailable, "")
	leaderless := refuse(codes.Unavailable, "NO_LEADER")
	for name, trial := range map[string]struct {
		answers []error
		// Each attempt is an N with a number, and otherwise a U.
		attempts string
		result   error
	}{
		"a full state":               {[]error{full, nil}, "NU", nil},
		"a lost answer before it":    {[]error{lost, full}, "NN", ringfence.ErrUnknownOutcome},
		"a lost answer after it":     {[]error{full, lost}, "NU", ringfence.ErrUnknownOutcome},
		"a passing refusal after it": {[]error{full, leaderless, nil}, "NUU", nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader, _, client := startFakes(t)
				var attempts string
				leader.write = func(_ context.Context, request *pb.TxnRequest) error {
					attempts += map[bool]string{true: "N", false: "U"}[request.RequestId != nil]
					return append(trial.answers, nil)[len(attempts)-1]
				}
				is(t, errorOf(client.KV().Put(t.Context(), "key", nil)), trial.result)
				equal(t, attempts, trial.attempts)
			})
		})
	}
}

func TestAWriteWithoutANumberOutlastsAHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower, client := startFakes(t, ringfence.WithoutNumberedWrites())
		leader.write = func(_ context.Context, request *pb.TxnRequest) error {
			equal(t, request.RequestId, nil)
			leader.belief.Store(&nextTerm)
			follower.belief.Store(&nextTerm)
			time.Sleep(time.Second)
			return nil
		}
		is(t, errorOf(client.KV().Put(t.Context(), "key", nil)), nil)
	})
}

func TestASlowWriteStaysInTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _, client := startFakes(t)
		var arrived atomic.Int64
		leader.write = func(_ context.Context, request *pb.TxnRequest) error {
			if arrived.Add(1); request.RequestId.Sequence == 1 {
				time.Sleep(5 * time.Second)
				atMost(t, "the writes that have arrived", arrived.Load(), 64)
			}
			return nil
		}
		var writers sync.WaitGroup
		for range 200 {
			writers.Go(func() { is(t, errorOf(client.KV().Put(t.Context(), "key", nil)), nil) })
		}
		writers.Wait()
	})
}

func TestTheVariableForNumbersTakesOnlyASwitch(t *testing.T) {
	for _, value := range []string{"true", " 1 ", "Yes", "ON", "False", "0", "no\r", " oFF"} {
		t.Setenv("RINGFENCE_NUMBERED_WRITES", value)
		must(ringfence.New(ringfence.WithEndpoints(address(1)), ringfence.WithDialer(noNetwork))).Close()
	}
	for _, value := range []string{"", "maybe"} {
		t.Setenv("RINGFENCE_NUMBERED_WRITES", value)
		is(t, errorOf(ringfence.New()), ringfence.ErrInvalid, "RINGFENCE_NUMBERED_WRITES must be")
	}
}

func noNetwork(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
