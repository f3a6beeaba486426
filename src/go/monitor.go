package ringfence

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	pb "ringfence/ringfencepb"
)

const (
	// A member allows this many watches on one stream.
	watchesPerStream = 1000
	// New locks are watched after this time, so that short holds cost no watch.
	watchDelay = 50 * time.Millisecond
	// A lock that can't be watched, for lack of a right or of quota, is validated this often.
	pollInterval = time.Second
	// A stream asks for the progress of this many watches per poll, on average.
	reportsPerPoll = 200
	// Each monitor resumes its watches this much later than the one before. All of them at once
	// would leave the members no time for renewals, which also report forced releases.
	resumeInterval = 250 * time.Millisecond
)

// A bookmark is the revision from which a lock's watch resumes.
type bookmark struct {
	history *history
	// The first revision that may have deleted the claim.
	next uint64
	// The current watch began with a snapshot.
	hasSnapshot bool
	// The log says already that the client may not validate the lock.
	isRefused bool
}

func (b *bookmark) advance(in *history, next uint64) {
	if b.history != in || b.next < next {
		b.history, b.next = in, next
	}
}

// A monitor notices forced releases sooner than the renewals do. It watches the keys of many locks
// on one stream.
type monitor struct {
	client *Client
	wake   signal
	mu     sync.Mutex
	// A lock's session id is also the id of its watch.
	locks map[uint64]*Lock
	// The pause before a broken stream is replaced.
	resumeDelay time.Duration
}

// monitorFor gives the lock to a monitor that has room.
func (c *Client) monitorFor(lock *Lock) *monitor {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.monitors {
		if m.add(lock) {
			return m
		}
	}
	m := &monitor{client: c, wake: make(signal, 1), locks: map[uint64]*Lock{}}
	m.resumeDelay = time.Duration(len(c.monitors)) * resumeInterval
	m.add(lock)
	c.monitors = append(c.monitors, m)
	c.tasks.Go(m.run)
	return m
}

func (m *monitor) add(lock *Lock) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.locks) == watchesPerStream {
		return false
	}
	m.locks[lock.claim.session.id] = lock
	m.wake.raise()
	return true
}

func (m *monitor) remove(lock *Lock) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.locks, lock.claim.session.id)
}

func (m *monitor) held() map[uint64]*Lock {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.locks)
}

func (m *monitor) run() {
	ctx := m.client.open
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		}
		var delay time.Duration
		for failures := 0; ; failures++ {
			err := m.client.retry(ctx, func(ctx context.Context, via *route) error {
				sleep(ctx, delay)
				delay = m.resumeDelay
				return m.follow(ctx, via)
			})
			if err == nil || ctx.Err() != nil {
				break
			}
			if failures == 0 {
				m.client.log.Warn("ringfence: the client can't watch its locks for forced releases", "error", err)
			}
			pause(ctx, failures)
		}
	}
}

// follow returns nil when no lock is left.
func (m *monitor) follow(ctx context.Context, via *route) error {
	if len(m.held()) == 0 {
		return nil
	}
	stream, err := pb.NewWatchClient(via.conn).Watch(ctx)
	if err != nil {
		return err
	}
	// The buffer keeps the member reading while this goroutine sends a request for each lock.
	messages, broken := make(chan *pb.WatchResponse, 4*watchesPerStream), make(chan error, 1)
	m.client.tasks.Go(func() {
		for {
			message, err := receive(stream, via)
			if err != nil {
				broken <- err
				return
			}
			select {
			case messages <- message:
			case <-ctx.Done():
			}
		}
	})
	w := claimWatches{stream: stream, via: via, unwatched: map[uint64]*Lock{}}
	update, poll := time.After(watchDelay+rand.N(resumeSpread)), time.After(pollInterval)
	var wake signal
	for err == nil {
		select {
		case err = <-broken:
		case message := <-messages:
			w.handle(message)
		case <-wake:
			wake, update = nil, time.After(watchDelay)
		case <-update:
			wake, err = m.wake, w.update(ctx, m.held())
		case <-poll:
			if err = w.update(ctx, m.held()); err == nil && len(w.locks) == 0 {
				return nil
			}
			w.askForProgress()
			for _, lock := range w.unwatched {
				if err == nil {
					err = w.validate(ctx, lock)
				}
			}
			poll = time.After(pollInterval)
		}
	}
	return err
}

// claimWatches is the state of one stream. It ignores errors of Send, because Recv reports them.
type claimWatches struct {
	stream           pb.Watch_WatchClient
	via              *route
	locks, unwatched map[uint64]*Lock
	// The cluster's revision at the last request for progress, and the polls since.
	askedAt uint64
	polls   int
}

// askForProgress keeps the bookmarks recent. Regular reports would also burden an idle cluster, but
// a proxy would cut a stream that stays silent.
func (w *claimWatches) askForProgress() {
	w.polls++
	if now := w.via.history.revision.Load(); (now > w.askedAt || !w.via.isDirect) && w.polls*reportsPerPoll >= len(w.locks) {
		w.askedAt, w.polls = now, 0
		_ = w.stream.Send(&pb.WatchRequest{Request: &pb.WatchRequest_Progress{Progress: &pb.WatchProgressRequest{}}})
	}
}

func (w *claimWatches) update(ctx context.Context, held map[uint64]*Lock) error {
	for id := range w.locks {
		if held[id] == nil {
			delete(w.unwatched, id)
			_ = w.stream.Send(&pb.WatchRequest{Request: &pb.WatchRequest_Cancel{Cancel: &pb.WatchCancel{WatchId: id}}})
		}
	}
	for id, lock := range held {
		if w.locks[id] != nil {
			continue
		}
		from := lock.watched.next
		if lock.watched.history != w.via.history {
			// In this cluster the claim may still wait, or another claim may have its token.
			from = 0
			if err := w.validate(ctx, lock); err != nil {
				return err
			}
		}
		w.create(lock, from)
	}
	w.locks = held
	return nil
}

// create watches a lock's key from a revision, or with 0 from a snapshot.
func (w *claimWatches) create(lock *Lock, from uint64) {
	lock.watched.hasSnapshot = from == 0
	_ = w.stream.Send(&pb.WatchRequest{Request: &pb.WatchRequest_Create{Create: &pb.WatchCreate{
		WatchId: lock.claim.session.id, Key: lock.claim.state.Key, StartRevision: from, Snapshot: from == 0,
		NoPut: true, ProgressIntervalMs: uint64(time.Hour.Milliseconds()),
	}}})
}

func (w *claimWatches) handle(message *pb.WatchResponse) {
	lock := w.locks[message.WatchId]
	if lock == nil {
		return
	}
	switch answer := message.Response.(type) {
	case *pb.WatchResponse_Events:
		if len(answer.Events.Events) > 0 {
			lock.revoke()
		}
	case *pb.WatchResponse_Snapshot:
		if keys := answer.Snapshot.Kvs; len(keys) == 0 || keys[0].CreateRevision != lock.Token() {
			lock.revoke()
		}
		lock.watched.advance(w.via.history, answer.Snapshot.Revision+1)
	case *pb.WatchResponse_Progress:
		lock.watched.advance(w.via.history, answer.Progress.Revision+1)
	case *pb.WatchResponse_Canceled:
		// With a snapshot, the member may name the revision after one that it hasn't sent.
		if answer.Canceled.Reason == pb.WatchCanceled_REASON_UNAVAILABLE && !lock.watched.hasSnapshot {
			lock.watched.advance(w.via.history, answer.Canceled.NextRevision)
		}
		switch answer.Canceled.Reason {
		case pb.WatchCanceled_REASON_COMPACTED, pb.WatchCanceled_REASON_SLOW:
			w.create(lock, 0)
		default:
			w.unwatched[message.WatchId] = lock
		}
	}
}

func (w *claimWatches) validate(ctx context.Context, lock *Lock) error {
	var reply pb.LockValidateResponse
	token, _ := lock.claim.client.token.read(time.Second)
	request := &pb.LockValidateRequest{Name: []byte(lock.Name()), Token: lock.Token()}
	err := w.via.invoke(withToken(ctx, token), pb.Lock_Validate_FullMethodName, request, &reply)
	if err == nil && !reply.Owner {
		lock.revoke()
	}
	if lock.claim.client.login.replaces(ctx, token, refusal(err)) {
		return nil
	}
	// A right that one lock has lost must not keep the others from being checked.
	if errors.Is(refusal(err), ErrForbidden) {
		if !lock.watched.isRefused {
			lock.claim.client.log.Warn("ringfence: the client may not check a lock for a forced release", "lock", lock.Name(), "error", err)
		}
		lock.watched.isRefused = true
		return nil
	}
	return err
}
