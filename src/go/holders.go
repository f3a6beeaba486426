package ringfence

import (
	"context"
	"fmt"
	"time"

	pb "ringfence/ringfencepb"
)

// A Holder is one owner of a lock.
type Holder struct {
	// Owner describes the holder's process.
	Owner string
	Token uint64
	// Value is the note of [WithValue], or the value that a leader has published.
	Value string
	// Session is the id that `ringfence session list` shows.
	Session string
	// Shared is true for a shared lock or a semaphore.
	Shared bool
	// Since is the time of the grant, by the clock of the cluster's leader.
	Since time.Time
}

// Holders returns the holders of a lock, oldest first. A free lock has none. If they don't fit in
// one answer, which holds at most 1000, it returns a [RefusedError] with the reason LIMIT_EXCEEDED.
func (c *Client) Holders(ctx context.Context, name string) ([]Holder, error) {
	ctx, cancel := c.request(ctx)
	defer cancel()
	var reply pb.LockDescribeResponse
	if err := c.call(ctx, pb.Lock_Describe_FullMethodName, &pb.LockDescribeRequest{Name: []byte(name)}, &reply); err != nil {
		return nil, err
	}
	if listed := uint64(len(reply.Owners)); listed < reply.OwnerCount {
		return nil, &RefusedError{
			Reason:   "LIMIT_EXCEEDED",
			Message:  fmt.Sprintf("the lock has %d holders, and an answer has room for only %d", reply.OwnerCount, listed),
			Metadata: map[string]string{"limit": fmt.Sprint(listed), "actual": fmt.Sprint(reply.OwnerCount)},
		}
	}
	var holders []Holder
	for _, owner := range reply.Owners {
		holders = append(holders, Holder{
			Owner:   owner.SessionOwner,
			Token:   owner.Token,
			Value:   string(owner.Value),
			Session: fmt.Sprintf("%016x", owner.SessionId),
			Shared:  owner.Mode != pb.LockMode_LOCK_MODE_EXCLUSIVE,
			Since:   time.UnixMilli(int64(owner.GrantedWallMs)),
		})
	}
	return holders, nil
}
