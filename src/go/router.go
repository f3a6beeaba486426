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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	pb "ringfence/ringfencepb"
)

const (
	// While calls are open and no heartbeats flow, the member gets a ping this often. It has this
	// long to answer one.
	pingInterval = time.Second
	// A probe that takes longer is sent again. Its connection goes on.
	probeTimeout = 3 * time.Second
)

var errRouteEnded = status.Error(codes.Unavailable, "the member stopped answering")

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
// breaks, the router picks another member, or the lookout finds a later leader.
type route struct {
	*link
	member uint64
	// Unless the route is direct, a proxy may cut a call that is silent for long.
	isDirect bool
	answers  atomic.Uint64
	// Counts the heartbeats and the answers to requests. A member without a majority sends neither,
	// but may still send a watch's messages.
	signsOfLife atomic.Uint64
	// The heartbeats are frequent, and the next one isn't late.
	hasHeartbeats atomic.Bool
	// Slow calls and late heartbeats raise this.
	suspicions signal
	history    *history
	ctx        context.Context
	end        context.CancelFunc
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
	r.answers.Add(1)
	if !r.isDirect && header.NodeId != 0 && header.NodeId != r.member {
		r.host.isBalanced.Store(true)
	}
	r.history.instance.CompareAndSwap(0, header.InstanceId)
	for {
		seen := r.history.revision.Load()
		if header.Revision <= seen || r.history.revision.CompareAndSwap(seen, header.Revision) {
			return nil
		}
	}
}

// mayHideHang reports whether a silent call may be at a hung member, although pings get answers.
func (r *route) mayHideHang() bool {
	return r.host.isBalanced.Load() && !r.traffic.isBusy(pingInterval)
}

// The router picks the member for all calls. A doubt only starts a survey: the route stays until
// another member answers first, so a cluster that is merely slow loses no calls.
type router struct {
	running    context.Context
	transport  credentials.TransportCredentials
	log        *slog.Logger
	lookupHost func(context.Context, string) ([]string, error)
	dialer     dialer
	discovers  bool
	doubts     signal
	lookedUp   signal
	waitBegun  signal
	// The waits, which include watches, are also among the calls.
	openCalls, openWaits atomic.Int64

	// Only the goroutine of run uses these.
	hosts   map[string]*host
	history *history
	helpers sync.WaitGroup

	mu       sync.Mutex
	current  *route
	changed  chan struct{}
	problems map[string]string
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

// note records the problem of an address, or with "" forgets it.
func (r *router) note(address, problem string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.problems[address] = address + ": " + problem; problem == "" {
		delete(r.problems, address)
	}
}

func (r *router) run() {
	for found := r.findMember(); found != nil; found = r.findMember() {
		r.learnHosts(found)
		r.prune(found.link)
		(&lookout{router: r, route: r.adopt(found), chosen: found}).run()
		pause(r.running, 0)
	}
	for _, h := range r.hosts {
		for _, l := range h.links {
			l.close()
		}
	}
	r.helpers.Wait()
}

func (r *router) adopt(found *finding) *route {
	if found.isNew {
		if r.history != nil {
			r.log.Warn("ringfence: the cluster was replaced or went back", "member", found.link.String())
		}
		r.history = &history{cluster: found.Header.GetClusterId()}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.problems)
	if old := r.current; old != nil {
		if old.link == found.link && !found.isNew && old.ctx.Err() == nil {
			return old
		}
		old.end()
	}
	next := &route{link: found.link, member: found.Header.GetNodeId(), isDirect: found.isDirect, history: r.history}
	next.suspicions = make(signal, 1)
	next.ctx, next.end = context.WithCancel(r.running)
	_ = next.accept(found.Header) // A refusal ends the route.
	// gRPC would reconnect by itself, perhaps to another cluster.
	r.helpers.Go(func() {
		next.conn.WaitForStateChange(next.ctx, connectivity.Ready)
		next.end()
	})
	r.helpers.Go(func() { r.listen(next) })
	close(r.changed)
	r.current, r.changed = next, make(chan struct{})
	return next
}

func (r *router) learnHosts(found *finding) {
	found.link.host.wasOwn = true
	listed := map[string]bool{found.link.host.address: true}
	for _, one := range found.Members {
		listed[one.ClientAddress] = true
		if known := r.hosts[one.ClientAddress]; known != nil {
			known.wasOwn = known.wasOwn || known.isGiven
		} else if r.discovers {
			r.hosts[one.ClientAddress] = newHost(one.ClientAddress, false)
			r.doubts.raise() // The new member may be the leader.
		}
	}
	for address, h := range r.hosts {
		if !listed[address] && !h.isGiven {
			for _, l := range h.links {
				l.close()
			}
			delete(r.hosts, address)
		}
	}
}

// prune keeps one link for each target: the used one, or else the newest.
func (r *router) prune(used *link) {
	for _, h := range r.hosts {
		for _, l := range h.links {
			same := h.linksTo(l.target)
			if l == used || l == same[len(same)-1] && !slices.Contains(same, used) {
				continue
			}
			if l.forget(); r.current == nil || r.current.link != l {
				l.close()
				continue
			}
			// Closing it before a waiter's next call arrives would cost the claim its place.
			r.helpers.Go(func() {
				sleep(r.running, lingering)
				l.close()
			})
		}
	}
}
