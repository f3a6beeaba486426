package ringfence

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// A call or a check is slow after this time. That is half the shortest default election.
	slowAfter = 150 * time.Millisecond
	// The lookout begins a check at most this often.
	checkInterval = 200 * time.Millisecond
	// An older call causes no more checks. The heartbeats or the pings cover it.
	youngFor = 2 * time.Second
	// A check counts a silence in these steps. So a pause of the client itself counts as one step.
	step = 25 * time.Millisecond
	// After another member has passed, the suspect has as long as that took, within these bounds.
	graceMin, graceMax = 100 * time.Millisecond, time.Second
	// A transfer counts as a sign of life for this long, which covers a packet that is lost twice.
	stallMax = 700 * time.Millisecond
	// Each connection carries a request this often. A member closes one after 620 s without any.
	keepOpenInterval = 3 * time.Minute
)

// reportWhileSlow raises suspicions while a call that begins now is slow and young. A wait is slow
// by nature, so it raises none while heartbeats flow.
func (r *route) reportWhileSlow(ctx context.Context, isWait bool) (stop func()) {
	sent := time.Now()
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(slowAfter, func() {
		for ctx.Err() == nil && !(isWait && r.hasHeartbeats.Load()) {
			r.suspicions.raise()
			if sleep(ctx, checkInterval); time.Since(sent) > youngFor {
				return
			}
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// A lookout judges the health of a route's member. A member that is frozen or cut off breaks no
// connection, so the lookout checks it when a call is slow or a heartbeat is late.
type lookout struct {
	router *router
	route  *route
	// The answer for which the router chose the route.
	chosen *finding
}

// run returns when there is a reason to look for another member.
func (l *lookout) run() {
	keepOpen := time.Tick(keepOpenInterval)
	for {
		select {
		case <-l.route.ctx.Done():
			return
		case <-l.router.doubts:
			return
		case <-keepOpen:
			l.keepOpen()
			continue
		case <-l.route.suspicions:
		case <-time.After(pingInterval):
			// Behind a proxy, the heartbeats may come from another member than the answers.
			if l.route.isDirect && l.route.hasHeartbeats.Load() {
				continue
			}
		}
		next := time.Now().Add(checkInterval)
		if l.router.openCalls.Load() > 0 && !l.check() {
			return
		}
		sleep(l.route.ctx, time.Until(next))
	}
}

// keepOpen uses each connection, so that a failover needn't wait for a handshake. The request also
// replaces a connection that has broken, as when its member restarted.
func (l *lookout) keepOpen() {
	for _, h := range l.router.hosts {
		for _, one := range h.links {
			l.router.helpers.Go(func() { probe(l.route.ctx, one, one.conn, false, probeTimeout) })
		}
	}
}

// check reports whether the member is healthy. It asks the others too if the member stays silent.
func (l *lookout) check() bool {
	ctx, cancel := context.WithCancel(l.route.ctx)
	defer cancel()
	floor, answers := l.route.history.revision.Load(), make(chan *finding, 1)
	l.router.helpers.Go(func() { answers <- l.ping(ctx) })
	var passes <-chan pass
	// The member's silence, and its length at which the grace ends, or 0.
	var silence, limit time.Duration
	signsBefore := l.route.signsOfLife.Load()
	for signs := signsBefore; ; {
		select {
		case answer := <-answers:
			// A member that still shows life is only slow. A survey would add to its load.
			if status.Code(answer.err) == codes.DeadlineExceeded {
				return signs != signsBefore && silence < pingInterval/2
			}
			return answer.err == nil && answer.Leader == l.chosen.Leader &&
				answer.Header.GetRevision() >= floor && l.route.accept(answer.Header) == nil
		case <-l.router.doubts:
			return false
		case other := <-passes:
			if l.namesSuccessor(other.finding) {
				l.route.end()
				return false
			} else if limit == 0 {
				limit = silence + min(max(other.took, graceMin), graceMax)
			}
		case <-time.After(step):
			if now := l.route.signsOfLife.Load(); now != signs {
				signs, silence = now, 0
			} else if silence += step; passes == nil && silence >= slowAfter {
				passes = l.askOthers(ctx)
			} else if limit != 0 && silence >= limit && !l.route.traffic.isBusy(stallMax) {
				return false
			}
		}
	}
}

// ping asks the member to show a majority, on a second connection if a transfer is in the way.
func (l *lookout) ping(ctx context.Context) *finding {
	via := l.route
	answer := probe(ctx, via.link, via.conn, true, pingInterval)
	if status.Code(answer.err) == codes.DeadlineExceeded && via.traffic.isBusy(pingInterval) {
		answer = probe(ctx, via.link, via.bypass, true, probeTimeout)
	}
	return answer
}

// A pass is the answer of another member that has shown a majority.
type pass struct {
	*finding
	took time.Duration
}

// askOthers asks each other member until it passes. Such a read waits for the end of an election,
// so it is the quickest way to learn of a successor.
func (l *lookout) askOthers(ctx context.Context) <-chan pass {
	passes := make(chan pass)
	ask := func(other *link) {
		for wait := graceMin; ctx.Err() == nil; wait *= 2 {
			sent := time.Now()
			answer := probe(ctx, other, other.conn, true, probeTimeout)
			if answer.err == nil && l.route.history.includes(answer.Header) {
				select {
				case passes <- pass{answer, time.Since(sent)}:
				case <-ctx.Done():
				}
				return
			}
			sleep(ctx, wait)
		}
	}
	for _, h := range l.router.hosts {
		for _, other := range h.links {
			if other.target != l.route.target {
				l.router.helpers.Go(func() { ask(other) })
			}
		}
	}
	return passes
}

// namesSuccessor reports whether another member has won an election since the route's was chosen.
func (l *lookout) namesSuccessor(other *finding) bool {
	return other.Header.GetTerm() > l.chosen.Header.GetTerm() &&
		other.Leader != 0 && other.Leader != l.route.member
}
