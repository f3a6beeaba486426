package ringfence

import (
	"context"
	"errors"
	"fmt"
	"iter"

	pb "ringfence/ringfencepb"
)

// An Election picks one leader among its candidates, in the order of their arrival.
type Election struct {
	client *Client
	name   string
}

// A Leader is the candidate that leads an election.
type Leader struct {
	// Value is what the candidate published, such as its address.
	Value string
	Token uint64
	// Owner describes the leader's process.
	Owner string
}

// Election returns the election of this name. Elections and locks share their names.
func (c *Client) Election(name string) *Election { return &Election{c, name} }

// Leader returns the current leader, or nil if there is none.
func (e *Election) Leader(ctx context.Context) (*Leader, error) {
	ctx, cancel := e.client.request(ctx)
	defer cancel()
	var reply pb.ElectionLeaderResponse
	request := &pb.ElectionLeaderRequest{Name: []byte(e.name)}
	if err := e.client.call(ctx, pb.Election_Leader_FullMethodName, request, &reply); err != nil {
		return nil, err
	}
	return leaderOf(reply.Leader), nil
}

// Observe yields the leader now and after each change, or nil while there is none. It may skip
// short terms. It goes on through any outage; an error, such as that of ctx, is its last item.
func (e *Election) Observe(ctx context.Context) iter.Seq2[*Leader, error] {
	return func(yield func(*Leader, error) bool) {
		ctx, cancel := either(ctx, e.client.open)
		defer cancel()
		var last *Leader
		// The stream has no heartbeat, but a new one begins with the current leader.
		quiet := silence{factor: 2}
		err := e.client.retry(ctx, func(ctx context.Context, via *route) error {
			leave := e.client.resumes.enter(ctx, via, last != nil)
			defer leave()
			ctx, cut := context.WithCancel(ctx)
			defer cut()
			stream, err := pb.NewElectionClient(e.client.router.streamConn(via)).Observe(ctx, &pb.ElectionObserveRequest{Name: []byte(e.name)})
			if err != nil {
				return err
			}
			for {
				message, err := receiveOrCut(stream, via, &quiet, via.host.isBalanced.Load, cut)
				leave()
				if err != nil {
					return err
				}
				now := Leader{Value: string(message.Leader.GetValue()), Token: message.Leader.GetToken()}
				if (last == nil || *last != now) && !yield(leaderOf(message.Leader), nil) {
					return nil
				}
				last = &now
			}
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// Proclaim changes the value that observers see for this term. It waits out an outage while the
// lease lasts. Values take effect in the order of the calls, even if ctx ends first; the error is
// then [ErrUnknownOutcome].
func (l *Lock) Proclaim(ctx context.Context, value string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	ended, result := make(chan struct{}), make(chan error, 1)
	earlier := l.proclaiming.Swap(&ended)
	go func() {
		defer close(ended)
		if earlier != nil {
			<-*earlier
		}
		result <- l.proclaim(value)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		unknown := fmt.Errorf("%w: %v", ErrUnknownOutcome, context.Cause(ctx))
		return withCallersError(ctx, errors.Join(unknown, l.checkWritable()))
	}
}

func (l *Lock) proclaim(value string) error {
	ctx, cancel := l.KV().request(context.Background())
	defer cancel()
	id, finish, err := l.claim.session.nextSequence(ctx)
	if err != nil {
		return err
	}
	defer finish()
	request := &pb.ElectionProclaimOnceRequest{Name: []byte(l.Name()), RequestId: id, Token: l.Token(), Value: []byte(value)}
	err = l.claim.client.call(ctx, pb.Election_ProclaimOnce_FullMethodName, request, &pb.ElectionProclaimResponse{})
	if isSessionGone(err) || refusal(err).Reason == "TOKEN_STALE" {
		l.revoke()
		return l.checkWritable()
	}
	return err
}

func leaderOf(claim *pb.Claim) *Leader {
	if claim == nil {
		return nil
	}
	return &Leader{string(claim.Value), claim.Token, claim.SessionOwner}
}
