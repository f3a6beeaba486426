package ringfence

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	pb "ringfence/ringfencepb"
)

const (
	// A fleet whose tokens are all refused spreads its logins over this time. It is shorter than the
	// default timeout, so that a call still succeeds if the password is right.
	loginSpread = 8 * time.Second
	// The pause after a refused password doubles between these limits. A client that has been logged
	// in begins at the upper one, because its whole fleet has probably met the same refusal.
	wrongPauseMin, wrongPauseMax = 4 * time.Second, 40 * time.Second
	// The least time between two logins, and the time between two reads of the file by a waiting call.
	loginPauseMin = time.Second
	// A token lasts 30 days, so many renewals can fail before it expires.
	loginRenewal = 24 * time.Hour
	// A login that has no answer by then starts again.
	loginTimeout = 30 * time.Second
)

// A login keeps a client logged in, from a user and a password's file. One goroutine makes all
// logins, and calls wait for its token.
//
// A member checks a right password once and then remembers it, but each wrong one costs it tens of
// milliseconds. So the client tries a new password at once, and one that may be outdated only after
// a random pause.
type login struct {
	client *Client
	wake   signal

	mu sync.Mutex
	// The file's last readable content.
	password string
	// The present token, or "" before the first.
	token   string
	isValid bool
	// The cluster's refusal of the last login, unless the file has changed since.
	refusal    error
	due        time.Time
	wrongPause time.Duration
	// This channel is closed and replaced after each login.
	ended chan struct{}
}

// withoutLogin is the context key of the calls that don't wait for a login: the login itself, and
// renewals, which the cluster accepts with an outdated token.
type withoutLogin struct{}

// newLogin returns nil unless the client has a user.
func newLogin(c *Client) (*login, error) {
	if c.user == "" {
		return nil, nil
	}
	password, err := readPassword(c.passwordFile)
	return &login{client: c, wake: make(signal, 1), password: password, wrongPause: wrongPauseMin, ended: make(chan struct{})}, err
}

// await waits until the client has a token. Once the client has been logged in, a wait or a watch
// also outlasts a refused password.
func (l *login) await(ctx context.Context, isWait bool) error {
	if l == nil || ctx.Value(withoutLogin{}) != nil {
		return nil
	}
	for {
		l.mu.Lock()
		if !l.isValid {
			l.reread()
		}
		isValid, ended, refusal := l.isValid, l.ended, l.refusal
		goesOn := isWait && l.token != ""
		l.mu.Unlock()
		if isValid {
			return nil
		} else if refusal != nil && !goesOn {
			return refusal
		}
		select {
		case <-ended:
		case <-time.After(loginPauseMin):
		case <-ctx.Done():
			return l.client.whyEnded(ctx, "the client isn't logged in yet")
		}
	}
}

// replaces notes that the cluster has refused a call with this token, and reports whether the call
// should wait for another token.
func (l *login) replaces(ctx context.Context, token string, refused error) bool {
	if l == nil || ctx.Value(withoutLogin{}) != nil || !errors.Is(refused, errStaleLogin) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isValid && l.token == token {
		l.isValid = false
		l.plan(rand.N(loginSpread))
	}
	return true
}

// plan sets the time of the next login. The caller holds the mutex.
func (l *login) plan(pause time.Duration) {
	l.due = time.Now().Add(pause)
	l.refusal = nil
	l.wake.raise()
}

// reread brings the login forward if the file has a new password. A file that can't be read may
// just be changing, so the last password stays. The caller holds the mutex.
func (l *login) reread() error {
	password, err := readPassword(l.client.passwordFile)
	if err == nil && password != l.password {
		l.password = password
		l.plan(0)
	}
	return err
}

func (l *login) run() {
	for running := l.client.running; running.Err() == nil; {
		l.mu.Lock()
		left := time.Until(l.due)
		l.mu.Unlock()
		if left <= 0 {
			begun := time.Now()
			l.logIn()
			sleep(running, loginPauseMin-time.Since(begun))
			continue
		}
		select {
		case <-time.After(left):
		case <-l.wake:
		case <-running.Done():
		}
	}
}

func (l *login) logIn() {
	c := l.client
	l.mu.Lock()
	unreadable := l.reread()
	request := &pb.AccessLoginRequest{User: c.user, Password: l.password}
	l.mu.Unlock()
	if unreadable != nil {
		c.log.Warn("ringfence: the client logs in with its last password", "error", unreadable)
	}
	ctx, cancel := context.WithTimeout(context.WithValue(c.running, withoutLogin{}, true), loginTimeout)
	defer cancel()
	var reply pb.AccessLoginResponse
	err := c.call(ctx, pb.Access_Login_FullMethodName, request, &reply)
	_, isRefused := errors.AsType[*RefusedError](err)
	if isRefused {
		c.log.Warn("ringfence: the client can't log in, and keeps trying", "error", err)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err == nil:
		c.token.set(reply.Token)
		l.token = reply.Token
		l.isValid = true
		l.wrongPause = wrongPauseMax
		l.plan(jitter(loginRenewal))
	case isRefused && l.password == request.Password:
		l.plan(jitter(l.wrongPause))
		l.refusal = err
		l.wrongPause = min(2*l.wrongPause, wrongPauseMax)
	}
	close(l.ended)
	l.ended = make(chan struct{})
}

// jitter returns 50 to 100 % of a pause.
func jitter(pause time.Duration) time.Duration { return pause/2 + rand.N(pause/2) }
