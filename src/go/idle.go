package ringfence

import (
	"errors"
	"time"
)

var errIdle = errors.New("its work made no progress for longer than its limit")

// WithMaxIdle limits the time without [Lock.Progress], so that work that hangs gives up the lock,
// however long good work may take. At the limit the lock counts as lost. It is free when the work
// releases it, or else a third of the TTL later.
func WithMaxIdle(limit time.Duration) LockOption { return func(c *claim) { c.maxIdle = &limit } }

// Progress starts the time of [WithMaxIdle] again. So do [Lock.Err] and a fence that succeeds. The
// time in [Lock.Sleep], [Lock.Proclaim] and the calls of [Lock.KV] never counts as idle.
// [Lock.Held] and the lock's contexts are no progress, so other goroutines can observe the lock.
func (l *Lock) Progress() { l.claim.session.noteProgress(0) }

// idleness is the part of a session that follows its work's progress, under the session's mutex.
type idleness struct {
	// This is zero without a limit, and until the waiter has taken the lock over.
	limit      time.Duration
	progressed time.Time
	// The number of sleeps and requests that are under way.
	pauses int
}

// end returns when the work reaches its limit, if it makes no progress after now.
func (i idleness) end(now time.Time) time.Time {
	if i.pauses > 0 {
		return now.Add(i.limit)
	}
	return i.progressed.Add(i.limit)
}

// noteProgress is called at the start (+1) or the end (-1) of a pause, or without one (0).
func (s *session) noteProgress(pauses int) {
	s.check() // Late progress must not undo a limit that no timer has noticed yet.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle.progressed = time.Now()
	s.idle.pauses += pauses
}

// pauseIdle stops the time of the idle limit until the caller resumes it.
func (s *session) pauseIdle() (resume func()) {
	s.noteProgress(1)
	return func() { s.noteProgress(-1) }
}

func (s *session) untilIdle() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.idle.end(time.Now()))
}

// limitIdle makes the lock end when its work is idle for too long. That work may hang, and never
// release it. So the client closes the session before that can expire, and the lock's history names
// the cause.
func (l *Lock) limitIdle(limit time.Duration) {
	s := l.claim.session
	s.mu.Lock()
	s.idle = idleness{limit: limit, progressed: time.Now()}
	s.mu.Unlock()
	go func() {
		for s.check() == nil {
			sleep(s.ctx, s.untilIdle())
		}
		if errors.Is(s.check(), errIdle) {
			time.AfterFunc(s.ttl/3, func() { l.finish(true) })
		}
	}()
}
