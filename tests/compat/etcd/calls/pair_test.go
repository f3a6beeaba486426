package calls

import (
	"context"
	"fmt"
	"os"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// A pair is the two servers, in the same state.
type pair struct {
	ours, etcd          *server
	member              member
	revision, compacted int64
	// compactedAtRestart was the compacted revision when the member last started.
	compactedAtRestart int64
	watching
	// notes describe the sequence so far. Only a failure pays for formatting them.
	notes  []func() string
	counts map[string]int
	// reported has the kinds of disagreement that earlier sequences have shown.
	reported []string
}

func newPair() *pair {
	p := &pair{
		ours:   &server{name: "Ringfence", address: *ourAddress},
		etcd:   &server{name: "etcd", address: *etcdAddress},
		counts: map[string]int{},
	}
	p.member.server = p.ours
	p.member.start()
	until("the new member has the feature level for etcd's leases", func() bool {
		grant := &pb.LeaseGrantRequest{TTL: longTTL}
		return p.ours.call(context.Background(), overGRPC, grant).response != nil
	})
	p.etcd.connect()
	return p
}

func (p *pair) run(steps []step) (found *disagreement) {
	defer func() {
		p.closeWatches()
		problem := recover()
		if found, _ = problem.(*disagreement); found == nil && problem != nil {
			panic(problem)
		}
	}()
	p.reset()
	for _, step := range steps {
		for _, act := range step.actions {
			act(p)
		}
	}
	p.compareEvents()
	p.compareState()
	return nil
}

// reset gives both servers the same revision, no history, one key and two leases. New processes
// would cost more than the sequence.
func (p *pair) reset() {
	p.notes = nil
	both := []*server{p.ours, p.etcd}
	// Steps look back some revisions, which must exist in the first sequence too.
	p.revision = 10
	for _, s := range both {
		for _, lease := range s.do(&pb.LeaseLeasesRequest{}).(*pb.LeaseLeasesResponse).Leases {
			s.do(&pb.LeaseRevokeRequest{ID: lease.ID})
		}
		emptied := s.do(&pb.DeleteRangeRequest{Key: noEnd, RangeEnd: noEnd})
		p.revision = max(p.revision, header(emptied).Revision+3)
	}
	for _, s := range both {
		for header(s.do(&pb.PutRequest{Key: keys[0]})).Revision < p.revision-2 {
		}
		s.do(&pb.DeleteRangeRequest{Key: keys[0]})
		s.do(&pb.PutRequest{Key: keys[0]})
		s.do(&pb.CompactionRequest{Revision: p.revision, Physical: true})
		for _, lease := range leases[:2] {
			s.do(&pb.LeaseGrantRequest{ID: lease, TTL: longTTL})
		}
	}
	p.compacted = p.revision
	p.note("all is compacted; the key %q and the leases %v exist", keys[0], leases[:2])
}

func (p *pair) note(format string, values ...any) {
	revision := p.revision
	p.notes = append(p.notes, func() string {
		return fmt.Sprintf("at %d: %s\n", revision, fmt.Sprintf(format, values...))
	})
}

func (p *pair) noteCall(via transport, request proto.Message) {
	p.counts["calls"]++
	p.note("%s %s %v", via, callName(request), answer{response: request})
}

func (p *pair) transcript() string {
	var text strings.Builder
	for _, note := range p.notes {
		text.WriteString(note())
	}
	return text.String()
}

// call sends the request to both servers. It returns their response, or nil if they refuse.
func (p *pair) call(via transport, request proto.Message) proto.Message {
	p.noteCall(via, request)
	e := exchange{pair: p, via: via, request: request}
	e.ours = p.ours.call(context.Background(), via, request)
	// etcd would carry it out. Later answers show whether the refusal has changed anything.
	if allows(p, ownRefusals, &e) {
		return nil
	}
	e.request = proto.Clone(request)
	allows(p, ownRequests, &e)
	e.etcd = p.etcd.call(context.Background(), via, e.request)
	return e.compare()
}

func (p *pair) compareState() {
	p.call(overGRPC, &pb.RangeRequest{Key: noEnd, RangeEnd: noEnd})
	p.call(overGRPC, &pb.LeaseLeasesRequest{})
}

func (p *pair) compact(via transport, r *pb.CompactionRequest) {
	// Otherwise the compaction would race with watches that are catching up.
	p.compareEvents()
	// Nothing shows that a JSON watch without events has caught up.
	for _, w := range p.watches {
		w.twin = nil
	}
	if p.call(via, r) != nil {
		p.compacted = r.Revision
	}
}

// restart also compares all the state and history that the member has afterwards.
func (p *pair) restart(snapshot bool, signal os.Signal) {
	p.compareEvents()
	p.closeWatches()
	if snapshot {
		p.note("Ringfence writes a snapshot")
		p.counts["snapshots"]++
		p.member.snapshot()
	}
	p.note("Ringfence restarts (%v)", signal)
	p.counts["restarts"]++
	p.ours.connect()
	p.member.stop(signal)
	p.member.start()
	p.compactedAtRestart = p.compacted
	p.compareState()
	for _, start := range []int64{p.compacted, p.compacted + 1} {
		all := &pb.WatchCreateRequest{Key: noEnd, RangeEnd: noEnd, StartRevision: start, PrevKv: true}
		p.watch(all, false)
	}
}
