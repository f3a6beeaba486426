package ringfence

import (
	"cmp"
	"context"
	"errors"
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

// Lead campaigns, and runs work in each term. The work's context ends when the term does. After a
// loss, Lead waits for the work to return, logs its error, and campaigns again, through any outage.
//
// If the work returns while it still leads, Lead resigns and returns the work's result. But
// [ErrUnavailable], [ErrUnknownOutcome] and [ErrLockLost], as from a nested lock, end only the term,
// unless the same lock's loss has ended the term before.
//
// Lead also returns when ctx ends, the client closes, or the cluster refuses the candidate's first
// claim. Later refusals are logged, and the campaign goes on: the login may be renewed in a moment.
func (e *Election) Lead(ctx context.Context, value string, work func(context.Context, *Lock) error, options ...LockOption) error {
	if work == nil {
		return invalid("the work is nil")
	}
	var wasAccepted bool
	var problem string
	var lastLost uint64
	for {
		wanted := e.client.newClaim(e.name, options)
		wanted.value, wanted.isScoped = value, true
		if wanted.mode != pb.LockMode_LOCK_MODE_EXCLUSIVE {
			return invalid("an election has one leader, so it takes neither WithShared nor WithPermits")
		}
		term, err := wanted.acquire(ctx)
		if wanted.session != nil {
			wasAccepted, problem = true, ""
		}
		if refused, ok := errors.AsType[*RefusedError](err); ok && wasAccepted {
			if refused.Reason != problem {
				e.client.log.Warn("ringfence: a candidate can't lead, and keeps trying", "election", e.name, "error", err)
			}
			problem = refused.Reason
			e.pause(ctx)
			continue
		} else if err != nil {
			return err
		}
		err, loss := term.run(ctx, work)
		// No new term brings back a lock that was taken outside the campaign.
		inner, isLoss := errors.AsType[lossError](err)
		isRepeated := isLoss && inner.session == lastLost
		lastLost = inner.session
		if loss == nil && (ctx.Err() != nil || isRepeated || !isOutageOrLoss(err)) {
			return err
		}
		if e.client.open.Err() == nil {
			e.client.log.Warn("ringfence: a term of leadership ended", "cause", cmp.Or(loss, err), "result", err)
		}
		if loss == nil {
			e.pause(ctx) // The work may fail at once in each term.
		}
	}
}

func (e *Election) pause(ctx context.Context) {
	ctx, cancel := either(ctx, e.client.open)
	defer cancel()
	sleep(ctx, refusalPause)
}

func isOutageOrLoss(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrUnknownOutcome) || errors.Is(err, ErrLockLost)
}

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
			stream, err := pb.NewElectionClient(via.conn).Observe(ctx, &pb.ElectionObserveRequest{Name: []byte(e.name)})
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

func leaderOf(claim *pb.Claim) *Leader {
	if claim == nil {
		return nil
	}
	return &Leader{string(claim.Value), claim.Token, claim.SessionOwner}
}
