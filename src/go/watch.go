package ringfence

import (
	"context"
	"fmt"
	"iter"
	"math"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "ringfence/ringfencepb"
)

// A Change is all that happened to the watched keys in one revision.
type Change struct {
	Revision uint64
	// Snapshot means that Events has all keys as of the revision. Forget everything earlier.
	Snapshot bool
	Events   []Event
}

// An Event is a write or a deletion of one key.
type Event struct {
	Entry
	Deleted bool
}

// A WatchOption configures [Client.Watch].
type WatchOption func(*watch)

// WithSnapshot yields the current keys first, and again whenever the watch can't resume.
func WithSnapshot() WatchOption { return func(w *watch) { w.snapshots = true } }

// AfterRevision resumes after the revision of an earlier [Change] or write. A revision that the
// cluster hasn't reached counts as compacted, because it comes from another cluster's history.
func AfterRevision(revision uint64) WatchOption {
	return func(w *watch) { w.next = min(revision, math.MaxInt64) + 1 }
}

// WithExactKey watches one key instead of a prefix.
func WithExactKey() WatchOption { return func(w *watch) { w.isExact = true } }

type watch struct {
	key                []byte
	isExact, snapshots bool
	yield              func(Change, error) bool
	client             *Client
	silence            silence
	history            *history
	// The first revision that the program hasn't seen, or 0 before the start.
	next uint64
	// The parts of a revision or a snapshot that have arrived.
	pending Change
}

// Watch yields each change of the keys with a prefix, once and in order, through any outage. It
// starts when the loop does. An error is its last item: that of ctx, a refusal, or [ErrCompacted]
// if the history was compacted or the cluster replaced, and the watch has no [WithSnapshot].
func (c *Client) Watch(ctx context.Context, prefix string, options ...WatchOption) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		w := &watch{key: []byte(prefix), yield: yield, client: c, silence: silence{factor: 3}}
		for _, option := range options {
			option(w)
		}
		ctx, cancel := either(ctx, c.open)
		defer cancel()
		if err := c.retry(ctx, w.follow); err != nil {
			yield(Change{}, err)
		}
	}
}

// follow reads one stream. It returns nil when the program leaves its loop.
func (w *watch) follow(ctx context.Context, via *route) error {
	leave := w.client.resumes.enter(ctx, via, w.history != nil)
	defer leave()
	if err := w.checkHistory(ctx, via); err != nil {
		return err
	}
	w.history, w.pending = via.history, Change{}
	ctx, cut := context.WithCancel(ctx)
	defer cut()
	stream, err := pb.NewWatchClient(w.client.router.streamConn(via)).Watch(ctx)
	if err != nil {
		return err
	}
	hasSnapshot := w.snapshots && w.next == 0
	create := &pb.WatchCreate{
		WatchId: 1, Key: w.key, Prefix: !w.isExact, StartRevision: w.next,
		Snapshot: hasSnapshot, Fragment: true,
	}
	if !via.isDirect {
		create.ProgressIntervalMs = uint64(pingInterval.Milliseconds())
	}
	// Recv reports a failure of Send.
	_ = stream.Send(&pb.WatchRequest{Request: &pb.WatchRequest_Create{Create: create}})
	for {
		message, err := receiveOrCut(stream, via, &w.silence, via.mayHideHang, cut)
		leave()
		if err != nil {
			return err
		}
		if end := message.GetCanceled(); end != nil {
			// With a snapshot, the member may name the revision after one that it hasn't sent.
			if end.Reason == pb.WatchCanceled_REASON_UNAVAILABLE && !hasSnapshot {
				w.next = max(w.next, end.NextRevision)
			}
			return w.explain(ctx, via, end)
		}
		if !w.handle(message) {
			return nil
		}
	}
}

// checkHistory starts over unless the route's cluster has the revision that the program saw last.
func (w *watch) checkHistory(ctx context.Context, via *route) error {
	if w.history != nil && w.history != via.history {
		return w.startOver("the cluster was replaced or went back")
	}
	if w.next <= via.history.revision.Load()+1 {
		return nil
	}
	var fresh pb.ClusterMembersResponse
	err := via.invoke(ctx, pb.Cluster_Members_FullMethodName, &pb.ClusterMembersRequest{}, &fresh)
	if now := fresh.Header.GetRevision(); err == nil && w.next > now+1 {
		return w.startOver(fmt.Sprintf("the cluster is only at revision %d; was it replaced or restored?", now))
	}
	return err
}

func (w *watch) handle(message *pb.WatchResponse) bool {
	switch answer := message.Response.(type) {
	case *pb.WatchResponse_Created:
		if w.next == 0 && !w.snapshots {
			w.next = answer.Created.StartRevision
		}
	case *pb.WatchResponse_Progress:
		if w.next != 0 && len(w.pending.Events) == 0 {
			w.next = max(w.next, answer.Progress.Revision+1)
		}
	case *pb.WatchResponse_Snapshot:
		if !w.pending.Snapshot || w.pending.Revision != answer.Snapshot.Revision {
			w.next, w.pending = 0, Change{Revision: answer.Snapshot.Revision, Snapshot: true}
		}
		for _, kv := range answer.Snapshot.Kvs {
			w.pending.Events = append(w.pending.Events, Event{Entry: entryOf(kv)})
		}
		return !answer.Snapshot.Complete || w.deliver()
	case *pb.WatchResponse_Events:
		for _, event := range answer.Events.Events {
			if event.Kv.GetModRevision() != w.pending.Revision && !w.deliver() {
				return false
			}
			w.pending.Revision = event.Kv.GetModRevision()
			w.pending.Events = append(w.pending.Events, Event{entryOf(event.Kv), event.Kind == pb.Event_KIND_DELETE})
		}
		return answer.Events.More || w.deliver()
	}
	return true
}

func (w *watch) deliver() bool {
	change := w.pending
	if len(change.Events) == 0 && !change.Snapshot {
		return true
	}
	w.next, w.pending = change.Revision+1, Change{}
	return w.yield(change, nil)
}

func (w *watch) startOver(why string) error {
	if !w.snapshots {
		return &RefusedError{Reason: "REVISION_COMPACTED", Message: "the watch can't resume: " + why, code: codes.OutOfRange}
	}
	w.next = 0
	return nil
}

// explain turns the member's end of a watch into an error, which is transient if it can resume.
func (w *watch) explain(ctx context.Context, via *route, end *pb.WatchCanceled) error {
	switch end.Reason {
	case pb.WatchCanceled_REASON_COMPACTED, pb.WatchCanceled_REASON_SLOW:
		if err := w.startOver(fmt.Sprint("history is compacted up to revision ", end.CompactedRevision)); err != nil {
			return err
		}
	case pb.WatchCanceled_REASON_UNAVAILABLE:
		// A member reports a new watch's stale token as an outage.
		if w.client.login != nil && strings.Contains(end.Message, "the token ") {
			return &RefusedError{Reason: "UNIDENTIFIED", Message: end.Message, code: codes.Unauthenticated}
		}
	case pb.WatchCanceled_REASON_INVALID:
		// A read of the same keys tells a missing right or an old token from a bad argument.
		request := &pb.RangeRequest{Key: w.key, Prefix: !w.isExact, CountOnly: true}
		if err := via.invoke(ctx, pb.Kv_Range_FullMethodName, request, &pb.RangeResponse{}); err != nil {
			return err
		}
		return status.Error(codes.InvalidArgument, end.Message)
	}
	return status.Error(codes.Unavailable, end.Message)
}
