package calls

import (
	"bytes"
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// Rules recognize the intended differences. Each key is a row of the manual's table.
type rules[T any] map[string]func(T) bool

// allows runs all rules, and reports whether one applies.
func allows[T any](p *pair, all rules[T], seen T) (allowed bool) {
	for row, applies := range all {
		if applies(seen) {
			p.counts["stated difference: "+row]++
			allowed = true
		}
	}
	return allowed
}

func checkManual(t *testing.T) {
	_, table, _ := strings.Cut(string(must(os.ReadFile(*manual))), "\n## Differences\n")
	table, _, _ = strings.Cut(table, "\n#")
	rows := slices.Collect(maps.Keys(ownEvents))
	for _, all := range []rules[*exchange]{ownRefusals, ownRequests, ownDetails, ownAnswers} {
		rows = slices.AppendSeq(rows, maps.Keys(all))
	}
	for _, row := range rows {
		if !strings.Contains(table, "\n| "+row+" |") {
			t.Errorf("%s doesn't state the difference %q", *manual, row)
		}
	}
}

func (a answer) says(text string) bool { return strings.Contains(a.refusal, text) }

// ownRefusals are requests that only Ringfence refuses.
var ownRefusals = rules[*exchange]{
	"Lease ids": func(e *exchange) bool {
		if r, ok := e.request.(*pb.LeaseGrantRequest); ok {
			return r.ID < 0 && e.ours.says("negative lease ids")
		}
		// etcd minds such an id only in the branch that runs.
		return isTxn(e.request) && e.ours.says("lease not found") &&
			has(e.request, func(r *pb.PutRequest) bool { return r.Lease < 0 })
	},
	"A range at an earlier revision": func(e *exchange) bool {
		return e.ours.says("reads the newest revision only") && writes(e.request) &&
			has(e.request, func(r *pb.RangeRequest) bool { return r.Revision > 0 })
	},
	"Overwriting a lock's key": func(e *exchange) bool {
		r, ok := e.request.(*pb.PutRequest)
		return ok && e.ours.says("the claim's own session") && !r.IgnoreLease &&
			isLockKey(r.Key) && !bytes.HasSuffix(r.Key, lockKey(nil, r.Lease))
	},
	"Locks and elections": func(e *exchange) bool {
		r, ok := e.request.(interface{ GetValue() []byte })
		if put, isPut := e.request.(*pb.PutRequest); isPut && !isLockKey(put.Key) {
			return false
		}
		return ok && len(r.GetValue()) > claimBytesMax && e.ours.says("request is too large")
	},
	"A transaction that puts and deletes one key": func(e *exchange) bool {
		r, ok := e.request.(*pb.TxnRequest)
		return ok && e.ours.says("duplicate key") && hasHiddenOverlap(r)
	},
}

// ownDetails remove a difference from the responses, which must then agree.
var ownDetails = rules[*exchange]{
	"The revision in `Campaign`'s header": func(e *exchange) bool {
		ours, etcds := header(e.ours.response), header(e.etcd.response)
		if callName(e.request) != "Campaign" || etcds == nil || ours.GetRevision() <= etcds.Revision {
			return false
		}
		etcds.Revision = header(e.pair.etcd.do(&pb.RangeRequest{Key: keys[0]})).Revision
		return true
	},
	"A range with `keys_only`": func(e *exchange) (applies bool) {
		eachRead(e.request, e.ours.response, func(r *pb.RangeRequest, got *pb.RangeResponse) {
			for _, kv := range got.Kvs {
				if r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE && kv.Lease != 0 {
					kv.Lease = 0
					applies = true
				}
			}
		})
		return applies
	},
}

// ownRequests change what etcd is asked, so that it must give Ringfence's answer.
var ownRequests = rules[*exchange]{
	"A sort target and a limit, without a sort order": func(e *exchange) (applies bool) {
		for _, r := range parts[*pb.RangeRequest](e.request) {
			if r.SortOrder == pb.RangeRequest_NONE && r.SortTarget != pb.RangeRequest_KEY &&
				(r.Limit > 0 || e.via == asStream) {
				r.SortOrder = pb.RangeRequest_ASCEND
				applies = true
			}
		}
		return applies
	},
	"A negative revision in a transaction's range": func(e *exchange) (applies bool) {
		for _, r := range parts[*pb.RangeRequest](e.request) {
			if r.Revision < 0 && isTxn(e.request) {
				r.Revision = 0
				applies = true
			}
		}
		return applies
	},
}

// ownAnswers ask etcd in another way whether Ringfence's answer is right.
var ownAnswers = rules[*exchange]{
	"`RangeStream` with a sort order or revision filters": func(e *exchange) bool {
		if !e.etcd.says("RangeStream does not support") {
			return false
		}
		plain := *e
		plain.etcd = e.pair.etcd.call(context.Background(), overGRPC, e.request)
		normalize(plain.etcd.response)
		return plain.agrees()
	},
	"A request with several mistakes": func(e *exchange) bool {
		return e.ours.refusal != "" && e.etcd.refusal != "" && e.ours.refusal != e.etcd.refusal &&
			slices.ContainsFunc(probes(e.request), func(probe proto.Message) bool {
				return e.pair.etcd.call(context.Background(), e.via, probe) == e.ours
			})
	},
}

// ownEvents are watches that begin in compacted history.
var ownEvents = rules[*watch]{
	"A watch from exactly the compacted revision": func(w *watch) bool {
		start := w.request.StartRevision
		return start == w.pair.compactedAtRestart && len(w.ours.Events) == 0 &&
			w.ours.Canceled && w.ours.CompactRevision == start
	},
	"The order of events in the compacted revision": func(w *watch) bool {
		for _, events := range [][]*mvccpb.Event{w.ours.Events, w.etcd.Events} {
			count := 0
			for count < len(events) && events[count].Kv.ModRevision == w.pair.compacted {
				count++
			}
			slices.SortFunc(events[:count], func(a, b *mvccpb.Event) int {
				return bytes.Compare(a.Kv.Key, b.Kv.Key)
			})
		}
		return proto.Equal(w.ours, w.etcd)
	},
	"A compacted watch on one unchanged key with a lease": func(w *watch) bool {
		r := w.request
		compacted := w.etcd.CompactRevision
		if compacted == 0 || w.ours.Canceled || len(r.RangeEnd) > 0 {
			return false
		}
		then := &pb.RangeRequest{Key: r.Key, Revision: compacted}
		if len(r.Key) == 0 {
			then.Key = noEnd
		}
		found := w.pair.etcd.do(then).(*pb.RangeResponse).Kvs
		if len(found) == 0 || found[0].Lease == 0 {
			return false
		}
		if slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT) {
			return found[0].CreateRevision <= r.StartRevision
		}
		return found[0].ModRevision <= r.StartRevision
	},
}
