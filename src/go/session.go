package ringfence

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	pb "ringfence/ringfencepb"
)

var (
	errLeaseOver     = errors.New("its lease ran out before the cluster renewed it")
	errSessionEnded  = errors.New("the cluster has ended its session")
	errHeldTooLong   = errors.New("it has reached its longest hold")
	errSessionClosed = errors.New("its session was closed")
)

const (
	// The cluster remembers the answers to this many writes of a session.
	sequenceWindow = 64
	// A waiter that hasn't taken its lock over after this many TTLs hangs, and loses its lease.
	unusedGrantTTLs = 6
)

// A session is a lease. Each lock has its own, so closing it also defeats any late request for the
// lock. Once its context has ended, a session never revives.
type session struct {
	client *Client
	id     uint64
	ttl    time.Duration
	ctx    context.Context
	end    context.CancelCauseFunc
	// The token of the lock that the session holds, or 0.
	token atomic.Uint64
	// How the job under that lock has ended, for the lock's history. It may stay nil.
	outcome atomic.Pointer[pb.JobOutcome]

	mu       sync.Mutex
	deadline time.Time
	// These are zero without a longest hold, and until the client learns of a grant.
	maxHold time.Duration
	granted time.Time
	// No renewal extends the session beyond this time, unless it is zero.
	holdEnd  time.Time
	idle     idleness
	expiry   *time.Timer
	sequence uint64
	writing  []openWrite
}

type openWrite struct {
	sequence uint64
	done     chan struct{}
}

// newSession starts to renew a session whose opening request was sent at the given time.
func (c *Client) newSession(id uint64, ttl time.Duration, sent time.Time) *session {
	s := &session{client: c, id: id, ttl: ttl}
	s.ctx, s.end = context.WithCancelCause(context.Background())
	s.deadline = s.leaseFrom(sent)
	s.expiry = time.AfterFunc(time.Until(s.deadline), func() { s.check() })
	c.renewer.add(s, sent)
	return s
}

// openSession opens a session without a claim.
func (c *Client) openSession(ctx context.Context, ttl time.Duration, owner string) (*session, error) {
	request := &pb.SessionOpenRequest{TtlMs: uint64(ttl.Milliseconds()), Owner: owner}
	var reply pb.SessionOpenResponse
	var sent time.Time
	err := c.retryBriefly(ctx, func(ctx context.Context, via *route) error {
		sent = time.Now()
		return via.invoke(ctx, pb.Session_Open_FullMethodName, request, &reply)
	})
	if err != nil {
		return nil, err
	}
	return c.newSession(reply.SessionId, ttl, sent), nil
}

// leaseFrom leaves a tenth of the TTL for clock drift, late timers, and the work to stop.
func (s *session) leaseFrom(sent time.Time) time.Time { return sent.Add(s.ttl - s.ttl/10) }

// check reads the clock, and returns why the session has ended, or nil.
func (s *session) check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if idleEnd := s.idle.end(now); s.idle.limit != 0 && !now.Before(idleEnd) && idleEnd.Before(s.deadline) {
		s.end(errIdle)
	}
	// Round(0) selects the wall clock. The monotonic one stops while the machine is suspended.
	if !now.Before(s.deadline) || now.Round(0).After(s.deadline) {
		if s.deadline.Equal(s.holdEnd) {
			s.end(errHeldTooLong)
		} else {
			s.end(errLeaseOver)
		}
	}
	return context.Cause(s.ctx)
}

func (s *session) extend(sent time.Time) {
	if s.check() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if deadline := s.leaseFrom(sent); deadline.After(s.deadline) {
		s.setDeadline(deadline)
	}
}

// limit ends the session this long after its claim's grant, whatever the renewals say.
func (s *session) limit(maxHold time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maxHold = maxHold
}

// noteGrant starts the hold of a claim whose waiter may hang, and never take the lock over.
func (s *session) noteGrant() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.granted.IsZero() {
		s.granted = time.Now()
		patience := unusedGrantTTLs * s.ttl
		s.holdEnd = s.granted.Add(min(cmp.Or(s.maxHold, patience), patience))
		s.setDeadline(s.deadline)
	}
}

// beginHold notes that the waiter has taken the lock over.
func (s *session) beginHold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.granted.IsZero() {
		s.granted = time.Now()
	}
	s.holdEnd = time.Time{}
	if s.maxHold != 0 {
		s.holdEnd = s.granted.Add(s.maxHold)
	}
	s.setDeadline(s.deadline)
}

func (s *session) setDeadline(deadline time.Time) {
	if !s.holdEnd.IsZero() && s.holdEnd.Before(deadline) {
		deadline = s.holdEnd
	}
	s.deadline = deadline
	s.expiry.Reset(time.Until(deadline))
}

// nextSequence numbers a write. It waits while the number would push an open write out of the
// cluster's window. The caller calls finish after its last attempt.
func (s *session) nextSequence(ctx context.Context) (id *pb.RequestId, finish func(), err error) {
	s.mu.Lock()
	for len(s.writing) > 0 && s.sequence+1-s.writing[0].sequence >= sequenceWindow {
		oldest := s.writing[0].done
		s.mu.Unlock()
		select {
		case <-oldest:
		case <-ctx.Done():
			return nil, nil, s.client.whyEnded(ctx, "")
		}
		s.mu.Lock()
	}
	defer s.mu.Unlock()
	s.sequence++
	write := openWrite{s.sequence, make(chan struct{})}
	s.writing = append(s.writing, write)
	return &pb.RequestId{SessionId: s.id, Sequence: write.sequence}, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.writing = slices.DeleteFunc(s.writing, func(other openWrite) bool { return other == write })
		close(write.done)
	}, nil
}

// leave stops the renewals, so that the session lasts for the rest of its TTL.
func (s *session) leave() {
	s.end(errSessionClosed)
	s.expiry.Stop()
	s.client.renewer.remove(s)
}

func (s *session) close() <-chan closing { return s.closeAfter(s.check()) }

// closeAfter closes the session of a hold that has ended for this reason.
func (s *session) closeAfter(reason error) <-chan closing {
	s.leave()
	return s.client.closeSession(s.id, s.ttl, gaveUp(reason), s.outcome.Load())
}

func (s *session) setOutcome(succeeded bool) {
	s.outcome.Store(&pb.JobOutcome{Outcome: &pb.JobOutcome_Succeeded{Succeeded: succeeded}})
}

// gaveUp names a loss that only the holder knows of, for the lock's history. Otherwise it is "".
func gaveUp(reason error) string {
	switch {
	case errors.Is(reason, errLeaseOver):
		return "unrenewed"
	case errors.Is(reason, errHeldTooLong):
		return "max-hold"
	case errors.Is(reason, errIdle):
		return "max-idle"
	case isStaleToken(reason):
		return "stale-token"
	}
	return ""
}

type closing struct {
	// The session surely had no claim left.
	wasEmpty bool
	err      error
}

// closeSession closes a session in the background, through any outage. If the login is stale, it
// reports that, and tries again with each new token while the session may last.
func (c *Client) closeSession(id uint64, ttl time.Duration, cause string, outcome *pb.JobOutcome) <-chan closing {
	result := make(chan closing, 1)
	request := &pb.SessionCloseRequest{SessionId: id, Outcome: outcome}
	c.closes.Go(func() {
		var reply pb.SessionCloseResponse
		var attempts int
		attempt := func(ctx context.Context, via *route) error {
			attempts++
			if cause != "" {
				ctx = metadata.AppendToOutgoingContext(ctx, "ringfence-gave-up", cause)
			}
			return via.invoke(ctx, pb.Session_Close_FullMethodName, request, &reply)
		}
		used, _ := c.token.read(time.Second)
		err := c.retryBriefly(c.running, attempt)
		if isSessionGone(err) {
			err = nil
		}
		result <- closing{err == nil && attempts == 1 && reply.Deleted == 0, err}
		for end := time.Now().Add(ttl); errors.Is(err, ErrForbidden) && time.Now().Before(end) && c.open.Err() == nil; {
			sleep(c.open, refusalPause)
			if token, _ := c.token.read(time.Second); token != used {
				used, err = token, c.retryBriefly(c.running, attempt)
			}
		}
	})
	return result
}

// The renewer renews all sessions of a client in batches, every third of their TTL.
type renewer struct {
	wake     signal
	mu       sync.Mutex
	sessions map[*session]*schedule
	next     time.Time
}

type schedule struct {
	due          time.Time
	isUnanswered bool
}

func (r *renewer) add(s *session, sent time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := sent.Add(s.ttl / 3)
	r.sessions[s] = &schedule{due: due}
	if due.Before(r.next) {
		r.next = due
		r.wake.raise()
	}
}

func (r *renewer) remove(s *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sessions, s)
}

func (r *renewer) run(c *Client) {
	for {
		due, isOverdue, next := r.collect()
		bypasses := isOverdue && c.router.isBusy(pingInterval)
		if isOverdue && !bypasses {
			c.router.doubts.raise()
		}
		for batch := range slices.Chunk(due, 1000) {
			c.tasks.Go(func() { r.renew(c, batch, bypasses) })
		}
		select {
		case <-time.After(time.Until(next)):
		case <-r.wake:
		case <-c.running.Done():
			return
		}
	}
}

// collect returns the sessions that are due or nearly due, whether a renewal is unanswered, and
// the time of the next round.
func (r *renewer) collect() (due []*session, isOverdue bool, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.next = now.Add(time.Hour)
	for s, plan := range r.sessions {
		if s.check() != nil {
			delete(r.sessions, s)
			continue
		}
		if plan.due.Sub(now) < s.ttl/20 {
			isOverdue = isOverdue || plan.isUnanswered
			// An unanswered renewal is repeated, but stays open: a late answer still counts.
			*plan = schedule{now.Add(s.ttl / 6), true}
			due = append(due, s)
		}
		if plan.due.Before(r.next) {
			r.next = plan.due
		}
	}
	return due, isOverdue, r.next
}

func (r *renewer) renew(c *Client, batch []*session, bypasses bool) {
	var request pb.SessionRenewRequest
	var longest time.Duration
	// The answer may be older than a grant that arrives later.
	tokens := make([]uint64, len(batch))
	for i, s := range batch {
		tokens[i] = s.token.Load()
		request.SessionIds, longest = append(request.SessionIds, s.id), max(longest, s.ttl)
	}
	ctx, cancel := context.WithTimeout(context.WithValue(c.running, withoutLogin{}, true), longest)
	defer cancel()
	var reply pb.SessionRenewResponse
	var sent time.Time
	err := c.retryBriefly(ctx, func(ctx context.Context, via *route) error {
		sent = time.Now()
		conn := via.conn
		if bypasses {
			conn = via.bypass
		}
		return via.invokeOn(ctx, conn, pb.Session_RenewOnce_FullMethodName, &request, &reply)
	})
	if err != nil || len(reply.Renewals) != len(batch) {
		if ctx.Err() == nil {
			c.log.Warn("ringfence: the cluster refused a renewal", "error", err)
		}
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range batch {
		if renewal := reply.Renewals[i]; !renewal.Alive {
			s.end(errSessionEnded)
		} else if tokens[i] != 0 && renewal.Claims == pb.ClaimsReport_CLAIMS_REPORT_COMPLETE && !slices.Contains(renewal.HeldTokens, tokens[i]) {
			s.end(errRevoked)
		} else if plan := r.sessions[s]; plan != nil {
			if len(renewal.HeldTokens) > 0 {
				s.noteGrant()
			}
			s.extend(sent)
			*plan = schedule{due: sent.Add(s.ttl / 3)}
		}
	}
}
