package calls

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// inner returns the request of a RequestOp, or the response of a ResponseOp.
func inner(op proto.Message) proto.Message {
	m := op.ProtoReflect()
	return m.Get(m.WhichOneof(m.Descriptor().Oneofs().Get(0))).Message().Interface()
}

func isTxn(request proto.Message) bool { return callName(request) == "Txn" }

// parts returns the requests of one type: this one, and those in all its branches.
func parts[T proto.Message](request proto.Message) (found []T) {
	if r, ok := request.(T); ok {
		found = append(found, r)
	}
	if r, ok := request.(*pb.TxnRequest); ok {
		for _, op := range slices.Concat(r.Success, r.Failure) {
			found = append(found, parts[T](inner(op))...)
		}
	}
	return found
}

func has[T proto.Message](request proto.Message, matches func(T) bool) bool {
	return slices.ContainsFunc(parts[T](request), matches)
}

func writes(request proto.Message) bool {
	return len(parts[*pb.PutRequest](request))+len(parts[*pb.DeleteRangeRequest](request)) > 0
}

// eachRead visits the ranges that have run, with their responses.
func eachRead(request, response proto.Message, visit func(*pb.RangeRequest, *pb.RangeResponse)) {
	switch got := response.(type) {
	case *pb.RangeResponse:
		visit(request.(*pb.RangeRequest), got)
	case *pb.TxnResponse:
		branch := request.(*pb.TxnRequest).Failure
		if got.Succeeded {
			branch = request.(*pb.TxnRequest).Success
		}
		for i, op := range got.Responses {
			eachRead(inner(branch[i]), inner(op), visit)
		}
	}
}

// hasHiddenOverlap reports whether a branch puts and deletes one key in a way that etcd's check can
// miss: the deletion has no end, or is nested.
func hasHiddenOverlap(request *pb.TxnRequest) bool {
	overlap := func(putter, deleter *pb.RequestOp) bool {
		return has(inner(deleter), func(r *pb.DeleteRangeRequest) bool {
			return (bytes.Equal(r.RangeEnd, noEnd) || isTxn(inner(deleter))) &&
				has(inner(putter), func(put *pb.PutRequest) bool { return covers(r, put.Key) })
		})
	}
	for _, txn := range parts[*pb.TxnRequest](request) {
		for _, branch := range [][]*pb.RequestOp{txn.Success, txn.Failure} {
			for i, op := range branch {
				for _, earlier := range branch[:i] {
					if overlap(op, earlier) || overlap(earlier, op) {
						return true
					}
				}
			}
		}
	}
	return false
}

func covers(r *pb.DeleteRangeRequest, key []byte) bool {
	if len(r.RangeEnd) == 0 {
		return bytes.Equal(r.Key, key)
	}
	return bytes.Compare(r.Key, key) <= 0 &&
		(bytes.Equal(r.RangeEnd, noEnd) || bytes.Compare(key, r.RangeEnd) < 0)
}

// probes split a request into requests that change nothing, and that each show one of its mistakes.
func probes(request proto.Message) (all []proto.Message) {
	for _, txn := range parts[*pb.TxnRequest](request) {
		all = append(all,
			&pb.TxnRequest{Compare: txn.Compare},
			&pb.TxnRequest{Failure: txn.Success},
			&pb.TxnRequest{Failure: txn.Failure})
		// The longest list also counts against the size of a nested transaction in another list.
		longest := max(len(txn.Compare), len(txn.Success), len(txn.Failure))
		read := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: keys[0], CountOnly: true}}
		reads := slices.Repeat([]*pb.RequestOp{{Request: read}}, longest)
		for _, op := range slices.Concat(txn.Success, txn.Failure) {
			all = append(all, &pb.TxnRequest{Failure: []*pb.RequestOp{op}})
			if op.GetRequestTxn() != nil {
				all = append(all, &pb.TxnRequest{Success: reads, Failure: []*pb.RequestOp{op}})
			}
		}
		for _, read := range parts[*pb.RangeRequest](txn) {
			all = append(all, read)
		}
	}
	// The last read always fails, so etcd only checks the put.
	future := &pb.RangeRequest{Key: keys[0], Revision: 1 << 62}
	undo := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: future}}
	for _, r := range parts[*pb.PutRequest](request) {
		for _, put := range []*pb.PutRequest{
			{Key: r.Key, Lease: r.Lease},
			{Key: r.Key, IgnoreValue: r.IgnoreValue, IgnoreLease: r.IgnoreLease},
		} {
			all = append(all, &pb.TxnRequest{Success: []*pb.RequestOp{putOp(put), undo}})
		}
	}
	return all
}
