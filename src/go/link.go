package ringfence

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	pb "ringfence/ringfencepb"
)

// A name is looked up at most this often, and only while the router looks for a member.
const lookupPause = 400 * time.Millisecond

// A host is a host:port that the program or the cluster has named.
type host struct {
	address string
	// The program named this address.
	isGiven bool
	// The client's cluster has been at this address.
	wasOwn bool
	// A proxy here sends the calls of one connection to several members.
	isBalanced atomic.Bool
	// The ip:port pairs from the last lookup that succeeded.
	targets []string
	// The connections to the targets, the oldest first.
	links []*link

	// lookup has the result of the lookup that is under way, or is nil.
	lookup     chan lookupResult
	lookedUpAt time.Time
	problem    string
}

type lookupResult struct {
	targets []string
	err     error
}

func newHost(address string, isGiven bool) *host {
	h := &host{address: address, isGiven: isGiven, problem: "the lookup of its name has no answer"}
	if _, err := netip.ParseAddrPort(address); err == nil {
		h.targets = []string{address}
	}
	return h
}

// lookUp starts a lookup. It may outlast the survey, and then serves the next one.
func (r *router) lookUp(h *host) {
	if slices.Contains(h.targets, h.address) || h.lookup != nil || time.Since(h.lookedUpAt) < lookupPause {
		return
	}
	result := make(chan lookupResult, 1)
	h.lookup, h.lookedUpAt = result, time.Now()
	r.helpers.Go(func() {
		name, port, err := net.SplitHostPort(h.address)
		var targets []string
		if err == nil {
			targets, err = r.lookupHost(r.running, name)
		}
		for i, ip := range targets {
			targets[i] = net.JoinHostPort(ip, port)
		}
		result <- lookupResult{targets, err}
		r.lookedUp.raise()
	})
}

// takeLookup uses the result of a lookup that has ended.
func (h *host) takeLookup() {
	select {
	case result := <-h.lookup:
		if h.lookup = nil; result.err != nil {
			h.problem = "can't look up its name: " + result.err.Error()
		} else {
			h.targets = result.targets
		}
	default:
	}
}

func (h *host) linksTo(target string) []*link {
	return slices.DeleteFunc(slices.Clone(h.links), func(l *link) bool { return l.target != target })
}

// A link is a connection to one target of a host.
type link struct {
	host    *host
	target  string
	conn    *grpc.ClientConn
	traffic traffic
	// bypass connects only when a ping or a renewal is stuck behind a transfer on conn.
	bypass *grpc.ClientConn
	// crowd connects only when the client has very many watches.
	crowd *grpc.ClientConn
}

func (h *host) dial(target string, dial dialer, transport credentials.TransportCredentials) (*link, error) {
	pauses := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	open := func(meter *traffic, options ...grpc.DialOption) (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+h.address, append(options,
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return meter.dial(ctx, dial, target) }),
			grpc.WithTransportCredentials(transport),
			grpc.WithNoProxy(),
			grpc.WithDisableRetry(),
			// Fixed windows save the ping with which gRPC would follow each answer.
			grpc.WithStaticStreamWindowSize(1<<20),
			grpc.WithStaticConnWindowSize(16<<20),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 10 * time.Second}),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
		)...)
	}
	l := &link{host: h, target: target}
	var err error
	if l.bypass, err = open(new(traffic)); err != nil {
		return nil, err
	}
	if l.crowd, err = open(&l.traffic); err != nil {
		l.bypass.Close()
		return nil, err
	}
	// An idle connection stays, so that a failover doesn't wait for a handshake.
	if l.conn, err = open(&l.traffic, grpc.WithIdleTimeout(0)); err != nil {
		l.bypass.Close()
		l.crowd.Close()
		return nil, err
	}
	h.links = append(h.links, l)
	return l, nil
}

// isOwnAddress reports whether the link goes to the answering member's own address.
func (l *link) isOwnAddress(answer *pb.ClusterMembersResponse) bool {
	var here []uint64
	for _, member := range answer.GetMembers() {
		if member.ClientAddress == l.host.address || member.ClientAddress == l.target {
			here = append(here, member.NodeId)
		}
	}
	return slices.Equal(here, []uint64{answer.GetHeader().GetNodeId()})
}

// forget makes the host stop using the link, which stays open.
func (l *link) forget() {
	l.host.links = slices.DeleteFunc(slices.Clone(l.host.links), func(other *link) bool { return other == l })
}

func (l *link) close() {
	l.bypass.Close()
	l.crowd.Close()
	l.conn.Close()
}

func (l *link) String() string {
	if l.target == l.host.address {
		return l.target
	}
	return l.host.address + " at " + l.target
}
