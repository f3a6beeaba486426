// These tests cover a write whose answer never comes.
package ringfence_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ringfence"
	"ringfence/ringfencetest"
)

const unansweredKey = "unanswered"

// A trap passes bytes on, until it sees unansweredKey. It then calls its function, and passes
// nothing more.
type trap struct {
	far    io.Writer
	sprung func()
	isShut bool
}

func (t *trap) Write(sent []byte) (int, error) {
	if !t.isShut && bytes.Contains(sent, []byte(unansweredKey)) {
		t.isShut = true
		t.sprung()
	}
	if t.isShut {
		return len(sent), nil
	}
	return t.far.Write(sent)
}

// A disguise replaces the server's address in its answers, so that the client stays with the proxy.
type disguise struct {
	near          io.Writer
	server, proxy string
}

func (d disguise) Write(answer []byte) (int, error) {
	return d.near.Write(bytes.ReplaceAll(answer, []byte(d.server), []byte(d.proxy)))
}

// trappedClient returns a client whose connections all pass through a trap.
func trappedClient(t *testing.T, sprung func(), options ...ringfence.Option) *ringfence.Client {
	server := ringfencetest.Start(t)
	// The same port gives both addresses the same length.
	_, port, _ := strings.Cut(server.Endpoint(), ":")
	address := "127.0.0.2:" + port
	proxy := listen(t, address)
	go func() {
		for {
			near, err := proxy.Accept()
			if err != nil {
				return
			}
			go func() {
				defer near.Close()
				if far, err := net.Dial("tcp", server.Endpoint()); err == nil {
					defer far.Close()
					go io.Copy(disguise{near, server.Endpoint(), address}, far)
					io.Copy(&trap{far: far, sprung: sprung}, near)
				}
			}()
		}
	}()
	return server.Client(append(options, ringfence.WithEndpoints(address))...)
}

func TestALossDuringTheLastSaveIsNoCleanStop(t *testing.T) {
	for name, outlast := range map[string]func(context.Context, *ringfence.Lock) context.Context{
		"WithoutCancel": func(ctx context.Context, _ *ringfence.Lock) context.Context { return context.WithoutCancel(ctx) },
		"the term's":    func(_ context.Context, term *ringfence.Lock) context.Context { return term.Context() },
	} {
		t.Run(name, func(t *testing.T) {
			var saving atomic.Pointer[ringfence.Lock]
			client := trappedClient(t, func() {
				saving.Load().Expire()
				saving.Load().Held()
			})
			ctx, stop := context.WithCancel(t.Context())
			err := client.Election("boss").Lead(ctx, "me", func(ctx context.Context, term *ringfence.Lock) error {
				stop()
				saving.Store(term)
				return errorOf(term.KV().Put(outlast(ctx, term), unansweredKey, nil))
			}, long)
			is(t, err, ringfence.ErrUnknownOutcome)
			is(t, err, ringfence.ErrLockLost)
			equal(t, errors.Is(err, context.Canceled), false)
		})
	}
}

func TestAnUnknownOutcomeMatchesTheCallersCancellation(t *testing.T) {
	for name, write := range map[string]func(context.Context, *ringfence.Client) error{
		"Put": func(ctx context.Context, client *ringfence.Client) error {
			return errorOf(client.KV().Put(ctx, unansweredKey, nil))
		},
		"Register": func(ctx context.Context, client *ringfence.Client) error {
			return errorOf(client.Register(ctx, unansweredKey, nil, time.Hour))
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			err := write(ctx, trappedClient(t, func() { cancel(errors.New("a signal")) }))
			is(t, err, ringfence.ErrUnknownOutcome)
			is(t, err, context.Canceled)
		})
	}
}

func TestAnUnknownOutcomeMatchesADeadlineAfterTheDefaultTimeout(t *testing.T) {
	client := trappedClient(t, func() {}, ringfence.WithDefaultTimeout(time.Second))
	// On a slow machine, the time may be over before the write is sent.
	err := ringfence.ErrUnavailable
	for errors.Is(err, ringfence.ErrUnavailable) {
		err = errorOf(client.KV().Put(t.Context(), unansweredKey, nil))
	}
	is(t, err, ringfence.ErrUnknownOutcome)
	is(t, err, context.DeadlineExceeded)
	equal(t, errors.Is(err, context.Canceled), false)
}
