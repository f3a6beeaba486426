package ringfence

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "ringfence/ringfencepb"
)

const (
	// The session of unfenced writes holds nothing, so a long TTL blocks nobody.
	writerTTL = time.Minute
	// Only its member can report the outcome of a write without a number. So the write waits this
	// much longer when the client moves, as it also does after a hand-over between healthy members.
	lastAnswerWait = time.Second
)

// writePlainly sends an unfenced write, with a number if the cluster has room for one.
func (c *Client) writePlainly(ctx context.Context, then []*pb.TxnOp) (*pb.TxnResponse, error) {
	for !c.skipsNumbers {
		writer, err := c.writerSession(ctx)
		if reason := refusal(err).Reason; reason == "STATE_FULL" || reason == "LIMIT_EXCEEDED" {
			break
		} else if err != nil {
			return nil, err
		}
		// An error has a reason only if no attempt may have taken effect.
		reply, err := writer.write(ctx, &pb.TxnRequest{Then: then})
		if refusal(err).Reason == "STATE_FULL" {
			break
		} else if !isSessionGone(err) {
			return reply, err
		}
	}
	return c.writeUnnumbered(ctx, &pb.TxnRequest{Then: then})
}

func (c *Client) writerSession(ctx context.Context) (writer *session, err error) {
	select {
	case writer = <-c.writer:
		defer func() { c.writer <- writer }()
	case <-ctx.Done():
		return nil, c.whyEnded(ctx, "")
	}
	if writer != nil && writer.check() == nil {
		return writer, nil
	}
	return c.openSession(ctx, writerTTL, c.owner)
}

// write sends a transaction under one request id until the cluster answers.
func (s *session) write(ctx context.Context, request *pb.TxnRequest) (*pb.TxnResponse, error) {
	id, finish, err := s.nextSequence(ctx)
	if err != nil {
		return nil, err
	}
	defer finish()
	request.RequestId = id
	var reply pb.TxnResponse
	mayBeDone := false
	err = s.client.retryBriefly(ctx, func(ctx context.Context, via *route) error {
		err := via.invoke(ctx, pb.Kv_Txn_FullMethodName, request, &reply)
		mayBeDone = mayBeDone || refusal(err).isAmbiguous()
		return err
	})
	if err == nil {
		return &reply, nil
	}
	if isSessionGone(err) {
		s.end(errSessionEnded)
	}
	if !mayBeDone {
		return nil, err
	}
	return nil, unknownOutcome(err)
}

// writeUnnumbered repeats a transaction only after attempts that surely did nothing.
func (c *Client) writeUnnumbered(ctx context.Context, request *pb.TxnRequest) (*pb.TxnResponse, error) {
	var reply pb.TxnResponse
	var lost error
	err := c.repeat(ctx, false, func(bound context.Context, via *route) error {
		if bound.Err() != nil || via.ctx.Err() != nil {
			return errRouteEnded
		}
		detached, cancel := either(context.WithoutCancel(bound), ctx)
		defer cancel()
		defer context.AfterFunc(bound, func() { time.AfterFunc(lastAnswerWait, cancel) })()
		err := via.invoke(detached, pb.Kv_Txn_FullMethodName, request, &reply)
		if refusal(err).isAmbiguous() {
			lost = err
			return nil
		}
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case lost == nil:
		return &reply, nil
	case ctx.Err() != nil:
		return nil, unknownOutcome(c.whyEnded(ctx, ""))
	}
	c.router.doubts.raise()
	return nil, unknownOutcome(lost)
}

func unknownOutcome(err error) error {
	// Wrapping err would promise that nothing has changed.
	unknown := fmt.Errorf("%w: %v", ErrUnknownOutcome, err)
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.Join(unknown, context.DeadlineExceeded)
	}
	return unknown
}
