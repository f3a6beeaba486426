package ringfence

import (
	"context"
	"errors"
	"fmt"
	"sync"

	pb "ringfence/ringfencepb"
)

// KV reads and writes keys. Reads are linearizable. Writes are retried, and take effect once;
// [WithoutNumberedWrites] describes the exception.
type KV struct {
	client *Client
	fence  *Lock
}

// An Entry is one version of a key.
type Entry struct {
	Key                                  string
	Value                                []byte
	CreateRevision, ModRevision, Version uint64
	// Claim marks the key of a lock's holder or waiter. Those of the lock "a" begin with "a/".
	Claim bool
}

func entryOf(kv *pb.KeyValue) Entry {
	return Entry{string(kv.GetKey()), kv.GetValue(), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetClaim()}
}

// KV returns the keys, without a fence.
func (c *Client) KV() KV { return KV{client: c} }

// KV returns keys whose writes take effect only while the lock is held, and otherwise return
// [ErrLockLost]. Its calls wait out an outage while the lease lasts.
func (l *Lock) KV() KV { return KV{l.claim.client, l} }

func (kv KV) request(ctx context.Context) (context.Context, context.CancelFunc) {
	if kv.fence != nil {
		resume := sync.OnceFunc(kv.fence.claim.session.pauseIdle())
		ctx, cancel := either(ctx, leaseContext{kv.fence.writable, kv.fence.checkWritable})
		return ctx, func() {
			cancel()
			resume()
		}
	}
	return kv.client.transfer(ctx)
}

func (kv KV) read(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	ctx, cancel := kv.request(ctx)
	defer cancel()
	reply := &pb.RangeResponse{}
	return reply, kv.client.call(ctx, pb.Kv_Range_FullMethodName, request, reply)
}

// Get returns a key, or [ErrNotFound].
func (kv KV) Get(ctx context.Context, key string) (Entry, error) {
	reply, err := kv.read(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err != nil {
		return Entry{}, err
	}
	if len(reply.Kvs) == 0 {
		return Entry{}, fmt.Errorf("%w: %q", ErrNotFound, key)
	}
	return entryOf(reply.Kvs[0]), nil
}

// List returns all keys with a prefix, in order and as of one revision.
func (kv KV) List(ctx context.Context, prefix string) ([]Entry, error) {
	var entries []Entry
	request := &pb.RangeRequest{Key: []byte(prefix), Prefix: true}
	for {
		page, err := kv.read(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, found := range page.Kvs {
			entries = append(entries, entryOf(found))
		}
		if !page.More {
			return entries, nil
		}
		if request.Prefix {
			end := prefixEnd([]byte(prefix))
			request = &pb.RangeRequest{RangeEnd: end, FromKey: end == nil, Revision: page.Header.GetRevision()}
		}
		// The next page repeats the last key, because a longer key could exceed the limit.
		last := len(entries) - 1
		if request.Key = []byte(entries[last].Key); len(page.Kvs) > 1 {
			entries = entries[:last]
		} else {
			request.Key = append(request.Key, 0)
		}
	}
}

// prefixEnd returns the first key after those with the prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i]++; prefix[i] != 0 {
			return prefix[:i+1]
		}
	}
	return nil
}

func putOp(key string, value []byte) []*pb.TxnOp {
	return []*pb.TxnOp{{Op: &pb.TxnOp_Put{Put: &pb.PutRequest{Key: []byte(key), Value: value}}}}
}

// Put writes a key, and returns the revision of the write.
func (kv KV) Put(ctx context.Context, key string, value []byte) (uint64, error) {
	reply, err := kv.write(ctx, putOp(key, value))
	return reply.GetHeader().GetRevision(), err
}

// CompareAndSet is like [KV.Put], but returns [ErrConflict] unless the key still has this
// ModRevision. With 0, the key must not exist.
func (kv KV) CompareAndSet(ctx context.Context, key string, modRevision uint64, value []byte) (uint64, error) {
	unchanged := &pb.Compare{Key: []byte(key), Target: &pb.Compare_ModRevision{ModRevision: modRevision}}
	inner := &pb.TxnRequest{Compare: []*pb.Compare{unchanged}, Then: putOp(key, value)}
	reply, err := kv.write(ctx, []*pb.TxnOp{{Op: &pb.TxnOp_Txn{Txn: inner}}})
	if err == nil && !reply.Responses[0].GetTxn().GetSucceeded() {
		return 0, fmt.Errorf("%w: %q", ErrConflict, key)
	}
	return reply.GetHeader().GetRevision(), err
}

// Delete deletes a key, and reports whether it existed.
func (kv KV) Delete(ctx context.Context, key string) (bool, error) {
	reply, err := kv.write(ctx, []*pb.TxnOp{{Op: &pb.TxnOp_Delete{Delete: &pb.DeleteRequest{Key: []byte(key)}}}})
	return err == nil && reply.Responses[0].GetDelete().GetDeleted() > 0, err
}

func (kv KV) write(ctx context.Context, then []*pb.TxnOp) (*pb.TxnResponse, error) {
	request, cancel := kv.request(ctx)
	defer cancel()
	reply, err := kv.send(request, then)
	return reply, withCallersError(ctx, err)
}

// withCallersError lets an unknown outcome match the error of a context that the caller has ended.
// A loss or a timeout cancels contexts too, but must not look like a clean stop.
func withCallersError(caller context.Context, err error) error {
	isLoss := errors.Is(context.Cause(caller), ErrLockLost)
	if errors.Is(err, ErrUnknownOutcome) && !isLoss && !errors.Is(err, caller.Err()) {
		return errors.Join(err, caller.Err())
	}
	return err
}

func (kv KV) send(ctx context.Context, then []*pb.TxnOp) (*pb.TxnResponse, error) {
	if lock := kv.fence; lock != nil {
		holds := &pb.Compare{Key: []byte(lock.Name()), Target: &pb.Compare_Holds{Holds: lock.Token()}}
		reply, err := lock.claim.session.write(ctx, &pb.TxnRequest{Compare: []*pb.Compare{holds}, Then: then})
		if isSessionGone(err) || err == nil && !reply.Succeeded {
			lock.revoke()
			return nil, lock.checkWritable()
		}
		if errors.Is(err, ErrUnknownOutcome) {
			err = errors.Join(err, lock.checkWritable())
		}
		return reply, err
	}
	return kv.client.writePlainly(ctx, then)
}
