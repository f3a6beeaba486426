package calls

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// An exchange is one request with both answers.
type exchange struct {
	pair       *pair
	via        transport
	request    proto.Message
	ours, etcd answer
}

func (e *exchange) agrees() bool {
	return e.ours.refusal == e.etcd.refusal && e.ours.httpStatus == e.etcd.httpStatus &&
		proto.Equal(e.ours.response, e.etcd.response)
}

func (e *exchange) compare() proto.Message {
	normalize(e.ours.response)
	normalize(e.etcd.response)
	if !e.agrees() {
		allows(e.pair, ownDetails, e)
		if !e.agrees() && !allows(e.pair, ownAnswers, e) {
			e.report()
		}
	}
	if e.etcd.response == nil {
		e.pair.counts["refusals"]++
		return nil
	}
	e.pair.revision = max(e.pair.revision, header(e.etcd.response).GetRevision())
	return e.etcd.response
}

func (e *exchange) report() {
	if e.ours.response == nil || e.etcd.response == nil {
		kind := fmt.Sprintf("Ringfence gives %s; etcd gives %s",
			cmp.Or(e.ours.refusal, "a response"), cmp.Or(e.etcd.refusal, "a response"))
		disagree(kind, e.ours, e.etcd)
	}
	field := firstDifference(e.ours.response.ProtoReflect(), e.etcd.response.ProtoReflect())
	kind := fmt.Sprintf("responses to %s differ in %s", callName(e.request), field)
	// The sequence can go on, so that a frequent fault hides no rare one.
	if !slices.Contains(e.pair.reported, kind) {
		disagree(kind, e.ours, e.etcd)
	}
}

// firstDifference names the innermost field.
func firstDifference(a, b protoreflect.Message) protoreflect.FullName {
	fields := a.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		x, y := a.Get(field), b.Get(field)
		if x.Equal(y) {
			continue
		}
		if field.Message() == nil || field.IsList() && x.List().Len() != y.List().Len() {
			return field.FullName()
		}
		if field.IsList() {
			at := 0
			for x.List().Get(at).Equal(y.List().Get(at)) {
				at++
			}
			x, y = x.List().Get(at), y.List().Get(at)
		}
		return firstDifference(x.Message(), y.Message())
	}
	return a.Descriptor().FullName()
}

func header(response proto.Message) *pb.ResponseHeader {
	if r, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		return r.GetHeader()
	}
	return nil
}

// normalize removes what differs between two etcds too: ids, terms, time, and the order of sets.
func normalize(response proto.Message) {
	if h := header(response); h != nil {
		h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0
	}
	switch r := response.(type) {
	case *pb.TxnResponse:
		for _, op := range r.GetResponses() {
			normalize(inner(op))
		}
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(r.Keys, bytes.Compare)
		if r.GrantedTTL > 0 && r.TTL <= r.GrantedTTL && r.TTL > r.GrantedTTL-longTTL/2 {
			r.TTL = r.GrantedTTL
		}
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
}
