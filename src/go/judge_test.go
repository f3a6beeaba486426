package ringfence_test

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"ringfence"
	"ringfence/ringfencetest"
)

// An ending is the work that ends a hold in one way. stop cancels the caller's context.
type ending struct {
	work   func(ctx context.Context, lock *ringfence.Lock, stop func()) error
	option ringfence.LockOption
}

// endings returns the ways to each end of the shared table.
func endings(server *ringfencetest.Server) map[string][]ending {
	stopped := func(result func(context.Context) error) ending {
		return ending{func(ctx context.Context, _ *ringfence.Lock, stop func()) error {
			stop()
			<-ctx.Done()
			return result(ctx)
		}, long}
	}
	nothing := func(context.Context) error { return nil }
	crash := func(context.Context, *ringfence.Lock, func()) error { panic("oops") }
	return map[string][]ending{
		"returns": {{func(context.Context, *ringfence.Lock, func()) error { return nil }, long}},
		"error": {
			{func(context.Context, *ringfence.Lock, func()) error { return os.ErrExist }, long},
			// Nobody has stopped this work, so the error is that of a context of its own.
			{func(context.Context, *ringfence.Lock, func()) error { return context.Canceled }, long},
			stopped(func(context.Context) error { return os.ErrExist }),
		},
		"crash":     {{crash, long}},
		"cancelled": {stopped(nothing), stopped(context.Cause), stopped(context.Context.Err)},
		"revoked": {{func(ctx context.Context, lock *ringfence.Lock, stop func()) error {
			server.Lose(lock.Name())
			<-ctx.Done()
			stop()
			return os.ErrExist
		}, long}},
		"held too long": {{func(ctx context.Context, _ *ringfence.Lock, stop func()) error {
			<-ctx.Done()
			stop()
			return nil
		}, ringfence.WithMaxHold(300 * time.Millisecond)}},
		// A signal unwinds no goroutine, and Go's candidates have no priorities.
		"terminated": nil, "interrupted": nil, "hung up": nil, "handed over": nil,
	}
}

// firstVerdict waits for the end of a lock's first hold, and returns the history's word for it.
func firstVerdict(server *ringfencetest.Server, name string) string {
	for ; ; time.Sleep(50 * time.Millisecond) {
		program := cmp.Or(os.Getenv("RINGFENCE_CLI"), "ringfence")
		printed := must(exec.Command(program, "--endpoints", server.Endpoint(), "--timeout=60s", "--json", "lock", "history", name).Output())
		var history struct {
			Holds []struct{ Ended, Explanation string }
		}
		must(0, json.Unmarshal(printed, &history))
		if count := len(history.Holds); count > 0 && history.Holds[count-1].Ended != "" {
			return strings.TrimSuffix(strings.Fields(history.Holds[count-1].Explanation)[0], ":")
		}
	}
}

func hold(t *testing.T, client *ringfence.Client, kind, name string, end ending, options ...ringfence.LockOption) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	defer func() { recover() }()
	work := func(ctx context.Context, lock *ringfence.Lock) error {
		return end.work(ctx, lock, func() { cancel(os.ErrClosed) })
	}
	options = append(options, long, end.option)
	switch kind {
	case "once":
		client.Once(ctx, name, work, options...)
	case "block":
		client.WithLock(ctx, name, work, options...)
	case "term":
		client.Election(name).Lead(ctx, "me", work, options...)
	}
}

func TestTheHistoryHasTheVerdictsOfTheSharedTable(t *testing.T) {
	server := ringfencetest.Start(t)
	client, table, ways := server.Client(), sharedTable(t, "ends.tsv"), endings(server)
	for _, row := range table[1:] {
		ends, isKnown := ways[row[0]]
		if !isKnown {
			t.Errorf("no work ends a hold by %q", row[0])
		}
		for _, kind := range []string{"once", "block", "term"} {
			wanted := row[slices.Index(table[0], kind)]
			for number, end := range ends {
				name := kind + ", " + row[0] + " " + string(rune('a'+number))
				hold(t, client, kind, name, end)
				equal(t, name+": "+firstVerdict(server, name), name+": "+wanted)
			}
		}
	}

	// A campaign that may keep going catches the panic.
	hold(t, client, "term", "caught", ways["crash"][0], ringfence.WithKeepGoingIf(func(error) bool { return false }))
	equal(t, firstVerdict(server, "caught"), "failed")
}

func TestAClosedClientFailsABlockButNotATerm(t *testing.T) {
	server := ringfencetest.Start(t)
	for kind, wanted := range map[string]string{"block": "failed", "term": "released"} {
		client := server.Client()
		hold(t, client, kind, kind, ending{func(ctx context.Context, _ *ringfence.Lock, _ func()) error {
			go client.Close()
			<-ctx.Done()
			return context.Cause(ctx)
		}, long})
		equal(t, firstVerdict(server, kind), wanted)
	}
}
