package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"time"

	pb "locked/ringfence"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

var (
	members    []*grpc.ClientConn
	validUntil atomic.Pointer[time.Time]
	// The end of the work cancels the poll, so that the release need not wait for it.
	working, finish = context.WithCancelCause(context.Background())
	errLost         = errors.New("the lock is lost")
)

func work(token uint64) {
	for step := 1; step <= 10; step++ {
		if time.Now().After(*validUntil.Load()) {
			finish(errLost)
			return
		}
		fmt.Printf("step %d with token %d\n", step, token) // Your work.
		time.Sleep(300 * time.Millisecond)
	}
	finish(nil)
}

// call tries the members in turn, until one answers or ctx ends.
func call(ctx context.Context, send func(context.Context, *grpc.ClientConn) error) {
	for waited := time.Duration(0); ; {
		sent, timeout := time.Now(), min(max(time.Second, waited*3/2), 4*time.Second)
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := send(attempt, members[0])
		cancel()
		if ctx.Err() != nil {
			return
		}
		waited = time.Since(sent)
		switch status.Code(err) {
		case codes.OK, codes.NotFound:
			return
		case codes.InvalidArgument, codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented:
			log.Fatal(err)
		}
		members[0].ResetConnectBackoff()
		members = append(members[1:], members[0])
		time.Sleep(50 * time.Millisecond)
	}
}

func main() {
	addresses := cmp.Or(os.Getenv("RINGFENCE_ENDPOINTS"), "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603")
	for address := range strings.SplitSeq(addresses, ",") {
		member, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			log.Fatal(err)
		}
		members = append(members, member)
	}
	request := &pb.LockHoldRequest{Name: os.Args[1], HolderId: rand.Uint64() >> 1}
	for working.Err() == nil {
		call(working, func(ctx context.Context, member *grpc.ClientConn) error {
			sent := time.Now()
			answer, err := pb.NewLockClient(member).Hold(ctx, request)
			if err != nil {
				return err
			}
			if answer.State == pb.HoldState_HOLD_STATE_LOST {
				log.Fatal(errLost)
			}
			validUntil.Store(new(sent.Add(time.Duration(answer.ValidMs) * time.Millisecond)))
			if answer.State == pb.HoldState_HOLD_STATE_HELD && request.State != answer.State {
				go work(answer.Token)
			}
			request.Token, request.State = answer.Token, answer.State
			return nil
		})
	}
	closing := context.Background()
	isLost := context.Cause(working) == errLost
	if isLost {
		// The cluster may be out of reach, so the attempts to say why have a limit.
		limited, cancel := context.WithTimeout(closing, 5*time.Second)
		defer cancel()
		closing = metadata.AppendToOutgoingContext(limited, "ringfence-gave-up", "unrenewed")
	}
	call(closing, func(ctx context.Context, member *grpc.ClientConn) error {
		_, err := pb.NewSessionClient(member).Close(ctx, &pb.SessionCloseRequest{SessionId: request.HolderId})
		return err
	})
	if isLost {
		log.Fatal(errLost)
	}
}
