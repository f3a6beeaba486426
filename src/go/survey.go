package ringfence

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"

	pb "ringfence/ringfencepb"
)

const (
	// Rounds grow from the first length to the last, so that an outage causes few handshakes.
	roundMin, roundMax = 500 * time.Millisecond, 3 * time.Second
	// Beside its oldest connection, which may only be slow, a target has this many new ones.
	sparesMax = 2
	// A survey waits this long for the leader after a follower's answer. The leader saves a hop.
	leaderGrace = 50 * time.Millisecond
	// The client moves to another cluster only after its own has been silent this long.
	silenceBeforeMove = 2 * time.Second
)

type finding struct {
	*pb.ClusterMembersResponse
	link *link
	// A majority has confirmed the answer.
	isFresh bool
	// The answer came from the member's own address, and shows no proxy.
	isDirect bool
	// The answer doesn't continue the client's history.
	isNew bool
	err   error
}

// probe sends no token, because the member may belong to another cluster.
func probe(ctx context.Context, l *link, conn *grpc.ClientConn, isFresh bool, timeout time.Duration) *finding {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request := &pb.ClusterMembersRequest{}
	if !isFresh {
		request.Consistency = pb.Consistency_CONSISTENCY_STALE
	}
	var headers metadata.MD
	answer, err := pb.NewClusterClient(conn).Members(ctx, request, grpc.Header(&headers))
	isDirect := l.isOwnAddress(answer) && headers["server"] == nil
	return &finding{ClusterMembersResponse: answer, link: l, isFresh: isFresh, isDirect: isDirect, err: err}
}

// A survey asks every target of every host until a member shows a majority. Each round looks the
// names up again and dials again, because a balancer may send a new connection to a better member.
type survey struct {
	*router
	ctx      context.Context
	findings chan *finding
	probes   sync.WaitGroup
	// The links that are being probed, and the way to end that.
	probed map[*link]context.CancelFunc
	// These have answered in this round from a member's own address, so dialing again is useless.
	settled map[*link]bool
	// A revision from before the survey.
	floor      uint64
	ownHeardAt time.Time
}

// findMember returns nil when the client stops.
func (r *router) findMember() (best *finding) {
	ctx, cancel := context.WithCancel(r.running)
	s := &survey{
		router: r, ctx: ctx, findings: make(chan *finding), ownHeardAt: time.Now(),
		probed: map[*link]context.CancelFunc{}, settled: map[*link]bool{},
	}
	defer s.probes.Wait()
	defer cancel()
	if r.history != nil {
		s.floor = r.history.revision.Load()
	}
	var answers uint64
	if r.current != nil {
		answers = r.current.answers.Load()
	}
	s.beginRound(false)
	var grace <-chan time.Time
	length, round, warning := roundMin, time.After(roundMin), time.After(probeTimeout)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-grace:
			if s.isTwin(best) && r.current.answers.Load() > answers {
				best.link = r.current.link
			}
			return best
		case <-warning:
			r.log.Warn("ringfence: no member with a majority answers", "members", r.trouble())
		case <-r.lookedUp:
			s.probeAll()
		case <-round:
			length = min(length+length/4, roundMax)
			round = time.After(length)
			s.beginRound(true)
		case found := <-s.findings:
			if s.probed[found.link] == nil || !s.judge(found) {
				continue
			}
			if s.isTwin(found) {
				if best == nil || !s.isTwin(best) && best.link != r.current.link {
					best, grace, round = found, time.After(roundMin), nil
				}
				continue
			}
			if found.Leader == found.Header.GetNodeId() {
				return found
			}
			if best == nil {
				best, grace, round = found, time.After(leaderGrace), nil
			} else if r.current != nil && r.current.link == found.link {
				best = found
			}
		}
	}
}

// isTwin reports whether the route's own member has answered on another link. The route then gets a
// moment to show that it is only slow: a move would add all its calls to the member's load.
func (s *survey) isTwin(found *finding) bool {
	route := s.current
	return route != nil && route.ctx.Err() == nil && !found.isNew &&
		found.link != route.link && found.Header.GetNodeId() == route.member
}

func (s *survey) beginRound(redials bool) {
	for _, h := range s.hosts {
		h.takeLookup()
		s.lookUp(h)
		for _, l := range h.links {
			isInUse := s.current != nil && s.current.link == l && l.conn.GetState() == connectivity.Ready
			if !isInUse && !slices.Contains(h.targets, l.target) {
				s.drop(l)
				s.note(l.String(), "")
			}
		}
		for _, target := range h.targets {
			links := h.linksTo(target)
			if redials && !slices.ContainsFunc(links, func(l *link) bool { return s.settled[l] }) {
				if len(links) > sparesMax {
					s.drop(links[1])
				}
				s.dial(h, target)
			}
		}
	}
	clear(s.settled)
	s.probeAll()
}

func (s *survey) dial(h *host, target string) {
	if l, err := h.dial(target, s.dialer, s.transport); err != nil {
		s.note(h.address, err.Error())
	} else if l.String() != h.address {
		s.note(h.address, "")
	}
}

func (s *survey) drop(l *link) {
	if stop := s.probed[l]; stop != nil {
		stop()
		delete(s.probed, l)
	}
	l.forget()
	l.close()
}

// probeAll makes sure that each target has a link, and that each link is being probed.
func (s *survey) probeAll() {
	for _, h := range s.hosts {
		if h.takeLookup(); len(h.targets) == 0 {
			s.note(h.address, h.problem)
		}
		for _, target := range h.targets {
			if len(h.linksTo(target)) == 0 {
				s.dial(h, target)
			}
		}
		for _, l := range h.links {
			if s.probed[l] == nil {
				ctx, stop := context.WithCancel(s.ctx)
				s.probed[l] = stop
				if h.linksTo(l.target)[0] == l {
					s.note(l.String(), "no answer")
				}
				s.probes.Go(func() { s.keepProbing(ctx, l, true) })
				s.probes.Go(func() { s.keepProbing(ctx, l, false) })
			}
		}
	}
}

// keepProbing repeats one kind of probe. Stale answers show the cluster of a leaderless member.
func (s *survey) keepProbing(ctx context.Context, l *link, isFresh bool) {
	for round := 1; ctx.Err() == nil; round++ {
		select {
		case s.findings <- probe(ctx, l, l.conn, isFresh, probeTimeout):
			pause(ctx, round)
		case <-ctx.Done():
		}
	}
}

// judge reports whether the client can use a member.
func (s *survey) judge(found *finding) bool {
	h := found.link.host
	if found.isDirect {
		s.settled[found.link] = true
	}
	switch {
	case found.err != nil:
		s.note(found.link.String(), diagnose(found.err, s.history == nil))
		return false
	case s.history == nil || s.history.includes(found.Header):
		s.ownHeardAt, h.wasOwn = time.Now(), s.history != nil
		found.isNew = s.history == nil || found.Header.GetRevision() < s.floor
		return found.isFresh
	}
	s.note(found.link.String(), "belongs to another cluster")
	found.isNew = true
	// A stray endpoint must never take over.
	isHeir := h.wasOwn || h.isGiven && found.Header.GetClusterId() == s.history.cluster
	return found.isFresh && isHeir && time.Since(s.ownHeardAt) > silenceBeforeMove
}
