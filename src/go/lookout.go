package ringfence

import (
	"context"
	"time"
)

const (
	// A call is slow after this time without an answer. That is half the shortest default election.
	slowAfter = 150 * time.Millisecond
	// The lookout asks at most this often, and waits this long for the answer.
	askInterval = 200 * time.Millisecond
	// An older call causes no more questions, because it may be a long wait. The pings cover it.
	youngFor = 2 * time.Second
)

// reportWhileSlow wakes the route's lookout while a call that begins now is slow and young.
func (r *route) reportWhileSlow(ctx context.Context) (stop func()) {
	sent := time.Now()
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(slowAfter, func() {
		for ctx.Err() == nil {
			r.slow.raise()
			if sleep(ctx, askInterval); time.Since(sent) > youngFor {
				return
			}
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// A lookout asks the other members who leads, while calls are slow. A frozen leader breaks no
// connection, and a ping would notice it only seconds after the election.
type lookout struct {
	route *route
	// The term in which the router chose the route.
	term   uint64
	others []*link
	turn   int
}

// startLookout also serves a route to a follower, which may win an election unnoticed.
func (r *router) startLookout(current *route, found *finding) (stop func()) {
	l := &lookout{route: current, term: found.Header.GetTerm()}
	for _, h := range r.hosts {
		for _, other := range h.links {
			if other.target != current.target {
				l.others = append(l.others, other)
			}
		}
	}
	ctx, cancel := context.WithCancel(current.ctx)
	r.helpers.Go(func() { l.run(ctx) })
	return cancel
}

// run ends the route when another member has won an election, so that all calls and streams move.
func (l *lookout) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.route.slow:
		}
		next := time.Now().Add(askInterval)
		if l.findsSuccessor(ctx, next) {
			l.route.end()
		}
		sleep(ctx, time.Until(next))
	}
}

// findsSuccessor judges the first answer. The members take turns, because one of them may be cut
// off together with the leader.
func (l *lookout) findsSuccessor(ctx context.Context, deadline time.Time) bool {
	for range l.others {
		left := time.Until(deadline)
		if left <= 0 {
			break
		}
		l.turn = (l.turn + 1) % len(l.others)
		other := l.others[l.turn]
		if answer := probe(ctx, other, other.conn, false, left); answer.err == nil && l.route.history.includes(answer.Header) {
			return answer.Header.GetTerm() > l.term && answer.Leader != 0 && answer.Leader != l.route.member
		}
	}
	return false
}
