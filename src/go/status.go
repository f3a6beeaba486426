package ringfence

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// A CampaignState says what a candidate does.
type CampaignState string

// The states of a campaign. A health check should fail for the last two.
const (
	// Waiting means that no work runs: the candidate waits for its turn, or for an outage to end.
	Waiting CampaignState = "waiting"
	// Leading means that the work runs, and its term is held.
	Leading CampaignState = "leading"
	// Stopping means that the term is over or the client is closing, and the work still runs.
	Stopping CampaignState = "stopping"
	// Hung means that the work has outlived its term by a TTL, which holds up the campaign.
	Hung CampaignState = "hung"
	// Ended means that [Election.Lead] has returned.
	Ended CampaignState = "ended"
)

// A CampaignStatus shows one campaign to other goroutines. Pass its zero value to [WithStatus].
type CampaignStatus struct {
	mu sync.Mutex
	// The term whose work runs, or nil.
	term             *Lock
	isHung, hasEnded bool
	lastError        error
	// The client of the campaign that runs, or nil.
	client *Client
}

// WithStatus makes [Election.Lead] keep the status current.
func WithStatus(status *CampaignStatus) LockOption { return func(c *claim) { c.status = status } }

// State reads the clock and sends no request, so it is right just after a long pause.
func (s *CampaignStatus) State() CampaignState {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.hasEnded:
		return Ended
	case s.term == nil:
		return Waiting
	case s.isHung:
		return Hung
	case s.term.Held():
		return Leading
	}
	return Stopping
}

// LastError returns the latest error that ended a term or the campaign, or kept the candidate out
// of the queue. It stays while the candidate leads again. Before the first error it is nil. While
// the candidate waits in an outage, it is [ErrUnavailable].
func (s *CampaignStatus) LastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != nil {
		if err := s.term.checkWritable(); errors.Is(err, ErrLockLost) {
			return err
		}
	}
	if s.client != nil && s.term == nil {
		if trouble := s.client.router.trouble(); trouble != "" {
			return fmt.Errorf("%w: %s", ErrUnavailable, trouble)
		}
	}
	return s.lastError
}

func (s *CampaignStatus) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *CampaignStatus) begin(client *Client) {
	s.update(func() {
		s.hasEnded = false
		s.client = client
	})
}

func (s *CampaignStatus) note(err error) { s.update(func() { s.lastError = err }) }

func (s *CampaignStatus) end(err error) {
	s.update(func() {
		s.hasEnded = true
		s.client = nil
		if err != nil {
			s.lastError = err
		}
	})
}

// follow shows the term until the caller reports that its work has returned.
func (s *CampaignStatus) follow(term *Lock) (returned func()) {
	s.update(func() { s.term, s.isHung = term, false })
	working, cancel := context.WithCancel(context.Background())
	stop := context.AfterFunc(term.writable, func() {
		if sleep(working, term.claim.ttl); working.Err() == nil {
			s.update(func() { s.isHung = s.isHung || s.term == term })
			term.claim.client.log.Warn("ringfence: work still runs one TTL after its term ended; check its context", "election", term.Name())
		}
	})
	return func() {
		stop()
		cancel()
		s.update(func() { s.term = nil })
	}
}
