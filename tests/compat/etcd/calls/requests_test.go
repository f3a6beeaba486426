package calls

import (
	"bytes"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"pgregory.net/rapid"
)

// With the locks' keys there are twelve. etcd sorts ties in no fixed order among more than that.
var (
	keys      = bytes.Fields([]byte("a a/1 a/2 b \x00 b\xff"))
	rangeEnds = bytes.Fields([]byte("\x00 a0 b c a/2 a l0"))
	lockNames = bytes.Fields([]byte("l m"))
	leases    = []int64{1, 0x2a, 1<<63 - 1}
	noEnd     = []byte{0}
)

func filled(size int) []byte { return bytes.Repeat([]byte("x"), size) }

func lockKey(name []byte, lease int64) []byte { return fmt.Appendf(nil, "%s/%x", name, lease) }

func isLockKey(key []byte) bool {
	return slices.ContainsFunc(lockNames, func(name []byte) bool { return bytes.HasPrefix(key, name) })
}

// A draw makes one step's requests. Each choice shrinks towards its first or usual case.
type draw struct {
	t *rapid.T
	// revisions fill in fields when the step runs, so that it stays useful as a sequence shrinks.
	revisions []func(*pair)
}

func pick[T any](d *draw, choices ...T) T { return rapid.SampledFrom(choices).Draw(d.t, "") }

// oneIn takes a power of two. It tosses coins, because rapid's numbers favour small values.
func (d *draw) oneIn(n int) bool {
	return n == 1 || rapid.Bool().Draw(d.t, "") && d.oneIn(n/2)
}

func several[T any](d *draw, most int, one func(*draw) T) []T {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) T {
		inner := &draw{t: t}
		drawn := one(inner)
		d.revisions = append(d.revisions, inner.revisions...)
		return drawn
	}), 0, most).Draw(d.t, "")
}

func (d *draw) revision(field *int64) {
	if d.oneIn(32) {
		*field = pick[int64](d, 0, -1, 1)
	} else if d.oneIn(4) {
		after := pick[int64](d, 0, 1, -1, 2)
		d.revisions = append(d.revisions, func(p *pair) { *field = p.compacted + after })
	} else {
		back := pick[int64](d, 0, 1, 2, 3, 5, 8, -1, -2)
		d.revisions = append(d.revisions, func(p *pair) { *field = p.revision - back })
	}
}

func (d *draw) transport() transport {
	if d.oneIn(8) {
		return overJSON
	}
	return overGRPC
}

func (d *draw) key() []byte {
	if d.oneIn(128) {
		return nil
	}
	return pick(d, keys...)
}

func (d *draw) span() (key, end []byte) {
	switch {
	case d.oneIn(16):
		return lockKey(pick(d, lockNames...), pick(d, leases...)), nil
	case d.oneIn(2):
		return d.key(), pick(d, rangeEnds...)
	}
	return d.key(), nil
}

func (d *draw) value() []byte {
	if d.oneIn(128) {
		return filled(pick(d, 13_000, 17_000, 70_000))
	}
	return []byte(pick(d, "1", "2", "", "\xff\x00"))
}

func (d *draw) lease() int64 {
	if d.oneIn(64) {
		return -1
	}
	return pick(d, leases...)
}

func (d *draw) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: d.key(), PrevKv: d.oneIn(2)}
	r.IgnoreValue = d.oneIn(16)
	r.IgnoreLease = d.oneIn(16)
	if !r.IgnoreValue || d.oneIn(8) {
		r.Value = d.value()
	}
	if d.oneIn(4) {
		r.Lease = d.lease()
	}
	return r
}

func (d *draw) deletion() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{PrevKv: d.oneIn(2)}
	r.Key, r.RangeEnd = d.span()
	return r
}

func (d *draw) read() *pb.RangeRequest {
	r := &pb.RangeRequest{Serializable: d.oneIn(4), KeysOnly: d.oneIn(8), CountOnly: d.oneIn(8)}
	r.Key, r.RangeEnd = d.span()
	if d.oneIn(4) {
		r.Limit = pick[int64](d, 1, 2, 3, -1, 1<<63-1)
	}
	if d.oneIn(4) {
		r.SortOrder = pick[pb.RangeRequest_SortOrder](d, 2, 1, 0)
		r.SortTarget = pick[pb.RangeRequest_SortTarget](d, 0, 1, 2, 3, 4)
	}
	if d.oneIn(4) {
		d.revision(&r.Revision)
	}
	for d.oneIn(4) {
		d.revision(pick(d,
			&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision))
	}
	return r
}

func (d *draw) comparison() *pb.Compare {
	c := &pb.Compare{Result: pick[pb.Compare_CompareResult](d, 0, 1, 2, 3)}
	c.Key, c.RangeEnd = d.span()
	c.Target = pick[pb.Compare_CompareTarget](d, 0, 1, 2, 3, 4)
	if d.oneIn(8) {
		return c
	}
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: pick[int64](d, 0, 1, 2, -1)}
	case pb.Compare_CREATE:
		operand := &pb.Compare_CreateRevision{}
		d.revision(&operand.CreateRevision)
		c.TargetUnion = operand
	case pb.Compare_MOD:
		operand := &pb.Compare_ModRevision{}
		d.revision(&operand.ModRevision)
		c.TargetUnion = operand
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: d.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: d.lease()}
	}
	return c
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func (d *draw) txn(depth int) *pb.TxnRequest {
	op := func(d *draw) *pb.RequestOp {
		op := &pb.RequestOp{}
		switch {
		case depth > 0 && d.oneIn(8):
			op.Request = &pb.RequestOp_RequestTxn{RequestTxn: d.txn(depth - 1)}
		case d.oneIn(4):
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d.deletion()}
		case d.oneIn(2):
			op.Request = &pb.RequestOp_RequestRange{RequestRange: d.read()}
		default:
			op = putOp(d.put())
		}
		return op
	}
	return &pb.TxnRequest{
		Compare: several(d, 2, (*draw).comparison),
		Success: several(d, 4, op),
		Failure: several(d, 2, op),
	}
}

// longTxn has about as many operations as a transaction may have.
func (d *draw) longTxn() *pb.TxnRequest {
	r := d.txn(1)
	read := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: keys[0], CountOnly: true}}
	for length := pick(d, 128, 129, 126); len(r.Success) < length; {
		r.Success = append(r.Success, &pb.RequestOp{Request: read})
	}
	return r
}

// claim joins a lock's queue as Go's `concurrency` does.
func (d *draw) claim() *pb.TxnRequest {
	lease := pick(d, leases...)
	key := lockKey(pick(d, lockNames...), lease)
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_CREATE}},
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key, Lease: lease})},
	}
}

func (d *draw) watch() *pb.WatchCreateRequest {
	r := &pb.WatchCreateRequest{PrevKv: d.oneIn(2), Fragment: d.oneIn(8)}
	r.Key, r.RangeEnd = d.span()
	if d.oneIn(2) {
		d.revision(&r.StartRevision)
	}
	if d.oneIn(8) {
		r.WatchId = pick[int64](d, 1, 2, 7)
	}
	for d.oneIn(4) {
		r.Filters = append(r.Filters, pick[pb.WatchCreateRequest_FilterType](d, 0, 1))
	}
	return r
}
