package calls

import (
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

// Ringfence's limit for a candidate's value.
const claimBytesMax = 64 << 10

// queue returns a lock's owner, and then its waiters.
func (s *server) queue(name []byte) []*mvccpb.KeyValue {
	return s.do(&pb.RangeRequest{
		Key:        fmt.Appendf(nil, "%s/", name),
		RangeEnd:   fmt.Appendf(nil, "%s0", name),
		SortTarget: pb.RangeRequest_CREATE,
	}).(*pb.RangeResponse).Kvs
}

// acquire locks or campaigns. If the call has to wait, the step removes the claims before it.
func (d *draw) acquire() action {
	name := pick(d, lockNames...)
	lease := d.lease()
	via := d.transport()
	revokes := d.oneIn(4)
	var request proto.Message = &lock.LockRequest{Name: name, Lease: lease}
	var value []byte
	if d.oneIn(2) {
		value = d.value()
		request = &election.CampaignRequest{Name: name, Lease: lease, Value: value}
	}
	return func(p *pair) {
		ahead := p.etcd.queue(name)
		own := slices.IndexFunc(ahead, func(kv *mvccpb.KeyValue) bool { return kv.Lease == lease })
		if len(ahead) == 0 || own == 0 || len(value) > claimBytesMax {
			p.call(via, request)
			return
		}
		if own > 0 {
			// Only a new key shows that a server has begun the call.
			p.call(overGRPC, &lock.UnlockRequest{Key: ahead[own].Key})
			ahead = slices.Delete(ahead, own, own+1)
		}
		p.noteCall(via, request)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		enqueue := func(s *server) chan answer {
			answered := make(chan answer, 1)
			go func() { answered <- s.call(ctx, via, request) }()
			until(s.name+" queues the claim", func() bool {
				return len(answered) > 0 || len(s.queue(name)) > len(ahead)
			})
			return answered
		}
		ours, etcds := enqueue(p.ours), enqueue(p.etcd)
		for _, claim := range ahead {
			if len(ours) != len(etcds) {
				disagree("only one server lets a claim wait", len(ours) == 0, len(etcds) == 0)
			}
			if revokes {
				p.call(overGRPC, &pb.LeaseRevokeRequest{ID: claim.Lease})
			} else {
				p.call(overGRPC, &lock.UnlockRequest{Key: claim.Key})
			}
		}
		if (&exchange{p, via, request, <-ours, <-etcds}).compare() != nil {
			p.counts["hand-overs"]++
		}
	}
}

// useClaim proclaims, resigns or overwrites, for an owner, a waiter, or a claim that has ended.
func (d *draw) useClaim() action {
	name := pick(d, lockNames...)
	place := pick(d, 0, 1)
	isStale := d.oneIn(8)
	via := d.transport()
	leader := &election.LeaderKey{Name: name, Key: lockKey(name, 1), Lease: 1, Rev: 1}
	put := d.put()
	request := pick[proto.Message](d,
		&election.ProclaimRequest{Leader: leader, Value: d.value()},
		&election.ResignRequest{Leader: leader},
		put)
	return func(p *pair) {
		if queue := p.etcd.queue(name); len(queue) > 0 {
			claim := queue[place%len(queue)]
			put.Key = claim.Key
			leader.Key = claim.Key
			leader.Lease = claim.Lease
			if !isStale {
				leader.Rev = claim.CreateRevision
			}
		}
		p.call(via, request)
	}
}
