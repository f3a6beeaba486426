package calls

import (
	"os"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"
)

type action = func(*pair)

// A step is one call, or a few that belong together.
type step struct {
	// kind is an index into kinds.
	kind    int
	actions []action
}

// No lease of this many seconds expires during a sequence.
const longTTL = 3600

// The weights of all kinds add up to this power of two.
const allWeights = 1024

var kinds = []struct {
	weight int
	draw   func(*draw) action
}{
	{250, func(d *draw) action { return d.call(d.put()) }},
	{200, func(d *draw) action { return d.call(d.read()) }},
	{70, func(d *draw) action { return d.call(d.deletion()) }},
	{218, func(d *draw) action { return d.call(d.txn(2)) }},
	{20, func(d *draw) action {
		r := d.read()
		return func(p *pair) { p.call(asStream, r) }
	}},
	{50, func(d *draw) action {
		ttl := pick[int64](d, longTTL, 2*longTTL, 9e9, 9e9+1)
		return d.call(&pb.LeaseGrantRequest{ID: d.lease(), TTL: ttl})
	}},
	{15, func(d *draw) action { return d.call(&pb.LeaseRevokeRequest{ID: d.lease()}) }},
	{3, func(d *draw) action { return d.call(&pb.LeaseKeepAliveRequest{ID: d.lease()}) }},
	{7, func(d *draw) action { return d.call(&pb.LeaseLeasesRequest{}) }},
	{1, func(*draw) action {
		return func(p *pair) { p.call(overBetaJSON, &pb.RangeRequest{Key: keys[0]}) }
	}},
	{25, func(d *draw) action {
		return d.call(&pb.LeaseTimeToLiveRequest{ID: d.lease(), Keys: d.oneIn(2)})
	}},
	{25, func(d *draw) action { return d.call(d.claim()) }},
	{25, (*draw).acquire},
	{25, (*draw).useClaim},
	{10, func(d *draw) action {
		return d.call(&election.LeaderRequest{Name: pick(d, lockNames...)})
	}},
	{10, func(d *draw) action {
		return d.call(&lock.UnlockRequest{Key: lockKey(pick(d, lockNames...), d.lease())})
	}},
	{40, func(d *draw) action {
		r := d.watch()
		alsoJSON := d.oneIn(4)
		return func(p *pair) { p.watch(r, alsoJSON) }
	}},
	{8, func(d *draw) action {
		index := pick(d, 0, 1, 2, 3)
		return func(p *pair) { p.cancelWatch(index) }
	}},
	{18, func(d *draw) action {
		r := &pb.CompactionRequest{Physical: true}
		d.revision(&r.Revision)
		via := d.transport()
		return func(p *pair) { p.compact(via, r) }
	}},
	{2, func(d *draw) action { return d.call(d.longTxn()) }},
	{2, (*draw).restart},
}

// restart often compacts a fresh change first, because restarts are too rare to meet one by chance.
func (d *draw) restart() action {
	snapshot := !d.oneIn(4)
	signal := pick(d, os.Kill, os.Interrupt)
	var change proto.Message
	if d.oneIn(2) {
		change = pick[proto.Message](d, d.deletion(), &pb.LeaseRevokeRequest{ID: d.lease()}, d.put())
	}
	return func(p *pair) {
		if change != nil {
			p.call(overGRPC, change)
			p.compact(overGRPC, &pb.CompactionRequest{Revision: p.revision, Physical: true})
		}
		p.restart(snapshot, signal)
	}
}

func (d *draw) call(request proto.Message) action {
	via := d.transport()
	return func(p *pair) { p.call(via, request) }
}

func drawStep(t *rapid.T) step {
	d := &draw{t: t}
	ticket := 0
	for bit := allWeights / 2; bit > 0; bit /= 2 {
		if d.oneIn(2) {
			ticket += bit
		}
	}
	kind := 0
	for ; ticket >= kinds[kind].weight; kind++ {
		ticket -= kinds[kind].weight
	}
	act := kinds[kind].draw(d)
	return step{kind, append(d.revisions, act)}
}

func joined(parts *rapid.Generator[[]step]) *rapid.Generator[[]step] {
	return rapid.Map(rapid.SliceOfN(parts, 0, 12), func(drawn [][]step) []step {
		return slices.Concat(drawn...)
	})
}

// sequences have about a hundred steps. The nesting lets rapid remove many at once.
var sequences = joined(joined(rapid.SliceOf(rapid.Custom(drawStep))))
