// Package ringfence has fenced locks, leader elections, watches and keys of a Ringfence cluster.
//
// A context carries the life of a lock. It ends before the cluster can give the lock to another
// owner, and [context.Cause] says why:
//
//	err := client.WithLock(ctx, "nightly-job", func(ctx context.Context, lock *ringfence.Lock) error {
//		return report(ctx, lock.Token())
//	})
//
// Make one [Client] and share it. All types are safe for concurrent use.
package ringfence

//go:generate ./generate.sh

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"
)

// A Client talks to one cluster. It renews leases and moves between members in the background.
type Client struct {
	*settings
	router  *router
	token   tokenFile
	login   *login
	renewer renewer
	resumes turnstile

	// open ends when Close begins, and running when its locks are released.
	open, running        context.Context
	stopOpen             context.CancelCauseFunc
	stopRunning          context.CancelFunc
	idle, closed         chan struct{}
	users, closes, tasks sync.WaitGroup

	// writer holds the session that numbers unfenced writes, or nil. Receiving it locks it.
	writer chan *session

	mu       sync.Mutex
	monitors []*monitor
}

// Connect returns a client once a member with a majority answers. Without options, it finds the
// cluster as the command line does. ctx limits only this call.
func Connect(ctx context.Context, options ...Option) (*Client, error) {
	c, err := New(options...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.request(ctx)
	defer cancel()
	if c.router.route(ctx) == nil {
		defer c.Close()
		return nil, c.whyEnded(ctx, "")
	}
	if err := c.login.await(ctx, false); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// New is like [Connect], but doesn't wait. Use it in a service that must start during an outage.
func New(options ...Option) (*Client, error) {
	s, err := newSettings(options)
	if err != nil {
		return nil, err
	}
	c := &Client{
		settings: s,
		token:    tokenFile{path: s.credentials},
		renewer:  renewer{sessions: map[*session]*schedule{}, wake: make(signal, 1)},
		resumes:  make(turnstile, resumingMax),
		idle:     make(chan struct{}),
		closed:   make(chan struct{}),
		writer:   make(chan *session, 1),
	}
	c.writer <- nil
	token, tokenErr := c.token.read(0)
	transport, tlsErr := newTransport(s)
	var loginErr error
	c.login, loginErr = newLogin(c)
	if err := errors.Join(tokenErr, tlsErr, loginErr); err != nil {
		return nil, err
	}
	c.open, c.stopOpen = context.WithCancelCause(context.Background())
	c.running, c.stopRunning = context.WithCancel(context.Background())
	c.router = &router{
		running:    c.running,
		transport:  transport,
		log:        s.log,
		lookupHost: s.lookupHost,
		dialer:     s.dialer,
		// Only the member that issued a machine token accepts it.
		discovers: !strings.HasPrefix(token, "rfm."),
		doubts:    make(signal, 1),
		lookedUp:  make(signal, 1),
		waitBegun: make(signal, 1),
		hosts:     map[string]*host{},
		changed:   make(chan struct{}),
		problems:  map[string]string{},
	}
	for _, address := range s.addresses {
		c.router.hosts[address] = newHost(address, true)
	}
	c.tasks.Go(c.router.run)
	c.tasks.Go(func() { c.renewer.run(c) })
	if c.login != nil {
		c.tasks.Go(c.login.run)
	}
	return c, nil
}

// enter keeps the connections open until the caller calls users.Done.
func (c *Client) enter() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open.Err() != nil {
		return ErrClosed
	}
	c.users.Add(1)
	return nil
}

// Close ends all waits, watches and registrations, and the contexts of all locks. It never releases
// a lock under running work, whose last fenced writes still succeed: it waits until each function
// of [Client.WithLock] and [Election.Lead] has returned, and each other lock is released or has
// expired. If that takes longer than the client's timeout, Close returns an error and finishes in
// the background.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.open.Err() == nil {
		c.stopOpen(ErrClosed)
		go c.shutDown()
	}
	c.mu.Unlock()
	select {
	case <-c.idle:
		<-c.closed
		return nil
	case <-time.After(c.timeout):
		return errors.New("ringfence: a lock is still in use; the client closes when it is released")
	}
}

func (c *Client) shutDown() {
	c.users.Wait()
	close(c.idle)
	if writer := <-c.writer; writer != nil {
		writer.close()
	}
	// In an outage, leave the sessions to their TTL.
	limit := time.AfterFunc(c.timeout, c.stopRunning)
	c.closes.Wait()
	limit.Stop()
	c.stopRunning()
	c.tasks.Wait()
	close(c.closed)
}
