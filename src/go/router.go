package ringfence

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	pb "ringfence/ringfencepb"
)

const (
	// While calls are open, their member gets a ping this often, and has this long to answer.
	pingInterval = time.Second
	// A probe that takes longer is sent again. Its connection goes on.
	probeTimeout = 3 * time.Second
	// A survey waits this long for the leader after a follower's answer. The leader saves a hop.
	leaderGrace = 50 * time.Millisecond
	// The client moves to another cluster only after its own has been silent this long.
	silenceBeforeMove = 2 * time.Second
)

var errRouteEnded = status.Error(codes.Unavailable, "the member stopped answering")

type member struct {
	address string
	conn    *grpc.ClientConn
	traffic traffic
	// bypass connects only when a ping or a renewal is stuck behind a transfer on conn.
	bypass *grpc.ClientConn
	// The program named this address.
	isGiven bool
	// The client's cluster has been at this address.
	wasOwn bool
}

func (m *member) close() {
	m.bypass.Close()
	m.conn.Close()
}

// A history is one cluster, until it is replaced or goes back. Revisions compare only within it.
type history struct {
	cluster            uint64
	instance, revision atomic.Uint64
}

func (h *history) includes(header *pb.ResponseHeader) bool {
	instance := h.instance.Load()
	return header.GetClusterId() == h.cluster && (instance == 0 || instance == header.GetInstanceId())
}

// A route is a connection to a member that has shown a majority. It ends when the connection
// breaks or the router picks another member.
type route struct {
	*member
	history *history
	ctx     context.Context
	end     context.CancelFunc
}

// accept notes an answer's revision, and refuses the answer of another cluster.
func (r *route) accept(header *pb.ResponseHeader) error {
	if header.GetClusterId() == 0 {
		return nil
	}
	if !r.history.includes(header) {
		r.end()
		return status.Error(codes.Unavailable, "the member belongs to another cluster")
	}
	r.history.instance.CompareAndSwap(0, header.InstanceId)
	for {
		seen := r.history.revision.Load()
		if header.Revision <= seen || r.history.revision.CompareAndSwap(seen, header.Revision) {
			return nil
		}
	}
}

// The router picks the member for all calls. A doubt only starts a survey: the route stays until
// another member answers first, so a cluster that is merely slow loses no calls.
type router struct {
	transport credentials.TransportCredentials
	log       *slog.Logger
	discovers bool
	doubts    signal
	openCalls atomic.Int64

	// Only the goroutine of run uses these.
	members  map[string]*member
	history  *history
	watchers sync.WaitGroup

	mu       sync.Mutex
	current  *route
	changed  chan struct{}
	problems map[string]string
}

func (r *router) add(address string, isGiven bool) error {
	if r.members[address] != nil {
		return nil
	}
	pauses := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(r.transport),
		grpc.WithNoProxy(),
		grpc.WithDisableRetry(),
		// Fixed windows save the ping with which gRPC would follow each answer.
		grpc.WithStaticStreamWindowSize(1 << 20),
		grpc.WithStaticConnWindowSize(16 << 20),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 10 * time.Second}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
	}
	m, target := &member{address: address, isGiven: isGiven}, "passthrough:///"+address
	var err error
	if m.bypass, err = grpc.NewClient(target, options...); err != nil {
		return err
	}
	// An idle connection stays, so that a failover doesn't wait for a name server.
	options = append(options, grpc.WithContextDialer(m.traffic.dial), grpc.WithIdleTimeout(0))
	if m.conn, err = grpc.NewClient(target, options...); err != nil {
		m.bypass.Close()
		return err
	}
	r.members[address] = m
	return nil
}

// route waits for a route. It returns nil when ctx ends.
func (r *router) route(ctx context.Context) *route {
	for ctx.Err() == nil {
		r.mu.Lock()
		current, changed := r.current, r.changed
		r.mu.Unlock()
		if current != nil && current.ctx.Err() == nil {
			return current
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// isBusy reports whether the route is in no doubt, and carries a transfer.
func (r *router) isBusy(within time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current != nil && len(r.problems) == 0 && r.current.traffic.isBusy(within)
}

// trouble describes each member while a survey finds none that works. Otherwise it returns "".
func (r *router) trouble() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Values(r.problems)), "; ")
}

func (r *router) note(m *member, problem string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.problems[m.address] = m.address + ": " + problem
}

func (r *router) run(ctx context.Context) {
	for found := r.survey(ctx); found != nil; found = r.survey(ctx) {
		r.supervise(r.adopt(ctx, found), found.Leader)
		pause(ctx, 0)
	}
	for _, m := range r.members {
		m.close()
	}
	r.watchers.Wait()
}

// supervise returns when there is a reason to look for another member.
func (r *router) supervise(current *route, leader uint64) {
	for {
		select {
		case <-current.ctx.Done():
			return
		case <-r.doubts:
			return
		case <-time.After(pingInterval):
		}
		if r.openCalls.Load() > 0 {
			floor := current.history.revision.Load()
			answer := probe(current.ctx, current.member, current.conn, true, pingInterval)
			if status.Code(answer.err) == codes.DeadlineExceeded && current.traffic.isBusy(pingInterval) {
				answer = probe(current.ctx, current.member, current.bypass, true, probeTimeout)
			}
			if answer.err != nil || answer.Leader != leader ||
				answer.Header.GetRevision() < floor || current.accept(answer.Header) != nil {
				return
			}
		}
	}
}

type finding struct {
	*pb.ClusterMembersResponse
	member *member
	// A majority has confirmed the answer.
	isFresh bool
	// The answer doesn't continue the client's history.
	isNew bool
	err   error
}

// probe sends no token, because the member may belong to another cluster.
func probe(ctx context.Context, m *member, conn *grpc.ClientConn, isFresh bool, timeout time.Duration) *finding {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request := &pb.ClusterMembersRequest{}
	if !isFresh {
		request.Consistency = pb.Consistency_CONSISTENCY_STALE
	}
	answer, err := pb.NewClusterClient(conn).Members(ctx, request)
	return &finding{ClusterMembersResponse: answer, member: m, isFresh: isFresh, err: err}
}

// keepProbing repeats one kind of probe. Stale answers show the cluster of a leaderless member.
func keepProbing(ctx context.Context, m *member, isFresh bool, findings chan<- *finding) {
	for round := 1; ctx.Err() == nil; round++ {
		select {
		case findings <- probe(ctx, m, m.conn, isFresh, probeTimeout):
			pause(ctx, round)
		case <-ctx.Done():
		}
	}
}

// survey asks all members until one shows a majority. It returns nil when ctx ends.
func (r *router) survey(ctx context.Context) (best *finding) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var floor uint64
	if r.history != nil {
		floor = r.history.revision.Load()
	}
	findings, ownHeardAt := make(chan *finding), time.Now()
	for _, m := range r.members {
		r.note(m, "no answer")
		probes.Go(func() { keepProbing(ctx, m, true, findings) })
		probes.Go(func() { keepProbing(ctx, m, false, findings) })
	}
	var grace <-chan time.Time
	warning := time.After(probeTimeout)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-grace:
			return best
		case <-warning:
			r.log.Warn("ringfence: no member with a majority answers", "members", r.trouble())
		case found := <-findings:
			if !r.judge(found, floor, &ownHeardAt) {
				continue
			}
			if found.Leader == found.Header.GetNodeId() {
				return found
			}
			if best == nil {
				best, grace = found, time.After(leaderGrace)
			} else if r.current != nil && r.current.member == found.member {
				best = found
			}
		}
	}
}

// judge reports whether the client can use a member. floor is a revision from before the probe.
func (r *router) judge(found *finding, floor uint64, ownHeardAt *time.Time) bool {
	m := found.member
	switch {
	case found.err != nil:
		r.note(m, diagnose(found.err, r.history == nil))
		return false
	case r.history == nil || r.history.includes(found.Header):
		*ownHeardAt, m.wasOwn = time.Now(), r.history != nil
		found.isNew = r.history == nil || found.Header.GetRevision() < floor
		return found.isFresh
	}
	r.note(m, "belongs to another cluster")
	found.isNew = true
	// A stray endpoint must never take over.
	isHeir := m.wasOwn || m.isGiven && found.Header.GetClusterId() == r.history.cluster
	return found.isFresh && isHeir && time.Since(*ownHeardAt) > silenceBeforeMove
}

func (r *router) adopt(ctx context.Context, found *finding) *route {
	if found.isNew {
		if r.history != nil {
			r.log.Warn("ringfence: the cluster was replaced or went back", "member", found.member.address)
		}
		r.history = &history{cluster: found.Header.GetClusterId()}
	}
	r.learnMembers(found)
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.problems)
	if old := r.current; old != nil {
		if old.member == found.member && !found.isNew && old.ctx.Err() == nil {
			return old
		}
		old.end()
	}
	next := &route{member: found.member, history: r.history}
	next.ctx, next.end = context.WithCancel(ctx)
	_ = next.accept(found.Header) // A refusal ends the route.
	// gRPC would reconnect by itself, perhaps to another cluster.
	r.watchers.Go(func() {
		next.conn.WaitForStateChange(next.ctx, connectivity.Ready)
		next.end()
	})
	close(r.changed)
	r.current, r.changed = next, make(chan struct{})
	return next
}

func (r *router) learnMembers(found *finding) {
	found.member.wasOwn = true
	listed := map[string]bool{found.member.address: true}
	for _, one := range found.Members {
		listed[one.ClientAddress] = true
		if known := r.members[one.ClientAddress]; known != nil {
			known.wasOwn = known.wasOwn || known.isGiven
		} else if r.discovers && r.add(one.ClientAddress, false) == nil {
			r.doubts.raise() // The new member may be the leader.
		}
	}
	for address, m := range r.members {
		if !listed[address] && !m.isGiven {
			m.close()
			delete(r.members, address)
		}
	}
}
