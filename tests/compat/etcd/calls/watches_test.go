package calls

import (
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// streams are one stream to each server.
type streams struct{ ours, etcd *stream }

// A watch has what each server has sent since the last comparison.
type watch struct {
	pair       *pair
	request    *pb.WatchCreateRequest
	on         streams
	ours, etcd *pb.WatchResponse
	// twin is the same watch over JSON, where a client can't ask for progress.
	twin *watch
}

// watching is a pair's open watches.
type watching struct {
	watches []*watch
	shared  streams
	opened  []*stream
	// comparedAt is the revision of the last comparison, and dueAt the lowest for the next.
	comparedAt, dueAt int64
}

func (p *pair) openStreams(open func(*server) *stream) streams {
	both := streams{open(p.ours), open(p.etcd)}
	p.opened = append(p.opened, both.ours, both.etcd)
	return both
}

func (p *pair) closeWatches() {
	for _, s := range p.opened {
		s.close()
	}
	p.watching = watching{}
}

func (p *pair) watch(r *pb.WatchCreateRequest, alsoJSON bool) {
	if p.shared.ours == nil {
		p.shared = p.openStreams((*server).grpcStream)
	}
	on := p.shared
	if 0 < r.StartRevision && r.StartRevision <= p.compacted {
		// etcd reports no more progress on a stream with a compacted watch.
		on = p.openStreams((*server).grpcStream)
	}
	w := p.create(overGRPC, on, r)
	if w.etcd.Canceled {
		return
	}
	if alsoJSON {
		w.twin = p.create(overJSON, p.openStreams((*server).jsonStream), r)
	}
	p.watches = append(p.watches, w)
	// etcd reports no progress before a watch's start, and an earlier report must not count.
	p.dueAt = max(p.dueAt, r.StartRevision, p.comparedAt+1)
}

func (p *pair) create(via transport, on streams, r *pb.WatchCreateRequest) *watch {
	p.noteCall(via, r)
	w := &watch{pair: p, request: r, on: on}
	e := exchange{pair: p, via: via, request: r}
	e.ours, w.ours = on.ours.create(r)
	e.etcd, w.etcd = on.etcd.create(r)
	e.compare()
	return w
}

func (p *pair) cancelWatch(index int) {
	if p.shared.etcd == nil || len(p.shared.etcd.open) == 0 {
		return
	}
	p.compareEvents()
	ids := slices.Sorted(maps.Keys(p.shared.etcd.open))
	id := ids[index%len(ids)]
	p.noteCall(overGRPC, &pb.WatchCancelRequest{WatchId: id})
	p.shared.ours.cancel(id)
	p.shared.etcd.cancel(id)
	for _, w := range p.watches {
		if w.etcd.Canceled {
			w.twin = nil
		}
	}
}

// compareEvents waits until all watches have caught up, and compares what they got.
func (p *pair) compareEvents() {
	for p.revision < p.dueAt {
		p.call(overGRPC, &pb.PutRequest{Key: keys[0]})
	}
	p.comparedAt = p.revision
	for _, w := range p.watches {
		w.on.ours.catchUp(p.revision)
		w.on.etcd.catchUp(p.revision)
		if twin := w.twin; twin != nil {
			twin.on.ours.await("its events", func() bool { return hasAsMuch(twin.ours, w.ours) })
			twin.on.etcd.await("its events", func() bool { return hasAsMuch(twin.etcd, w.etcd) })
			twin.compare()
		}
		w.compare()
	}
	p.watches = slices.DeleteFunc(p.watches, func(w *watch) bool {
		return w.ours.Canceled || w.etcd.Canceled
	})
}

func hasAsMuch(got, model *pb.WatchResponse) bool {
	return got.Canceled || !model.Canceled && len(got.Events) >= len(model.Events)
}

func (w *watch) compare() {
	w.pair.counts["events"] += len(w.etcd.Events)
	if !proto.Equal(w.ours, w.etcd) && !allows(w.pair, ownEvents, w) {
		kind := "gets other events"
		if w.ours.Canceled != w.etcd.Canceled {
			kind = "ends on one server only"
		} else if len(w.ours.Events) < len(w.etcd.Events) {
			kind = "skips events"
		}
		same := 0
		for same < min(len(w.ours.Events), len(w.etcd.Events)) &&
			proto.Equal(w.ours.Events[same], w.etcd.Events[same]) {
			same++
		}
		w.ours.Events, w.etcd.Events = w.ours.Events[same:], w.etcd.Events[same:]
		w.pair.note("after %d equal events, the watch %s gets:", same, show(w.request))
		disagree(fmt.Sprint("a watch ", kind), show(w.ours), show(w.etcd))
	}
	w.ours.Events, w.etcd.Events = nil, nil
}
