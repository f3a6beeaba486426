// The conformance suite's driver for the Go module. drivers.py describes its protocol.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"runtime"
	"time"

	"ringfence"
)

type command struct {
	Do, ID, Name, Value string
	TTL, Limit          time.Duration
	After               *uint64
}

func (c command) say(event string, value any) {
	json.NewEncoder(os.Stdout).Encode(map[string]any{"id": c.ID, "event": event, "value": value})
}

func describe(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, ringfence.ErrCompacted):
		return "compacted"
	case errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ringfence.ErrUnavailable):
		return "timeout"
	}
	return err.Error()
}

type job struct {
	command
	inbox  chan command
	cancel context.CancelFunc
}

func (j job) run(ctx context.Context, client *ringfence.Client) error {
	defer j.cancel()
	ttl := ringfence.WithTTL(j.TTL * time.Millisecond)
	switch j.Do {
	case "lock":
		return client.WithLock(ctx, j.Name, j.work, ttl)
	case "lead":
		return client.Election(j.Name).Lead(ctx, "go", j.work, ttl)
	}
	start := ringfence.WithSnapshot()
	if j.After != nil {
		start = ringfence.AfterRevision(*j.After)
	}
	for change, err := range client.Watch(ctx, j.Name, start) {
		if err != nil {
			return err
		} else if change.Snapshot {
			j.say("snapshot", len(change.Events))
		} else {
			j.say("change", []any{change.Revision, len(change.Events)})
		}
	}
	return nil
}

func (j job) work(ctx context.Context, lock *ringfence.Lock) error {
	j.say("acquired", lock.Token())
	defer context.AfterFunc(ctx, func() { j.say("lost", context.Cause(ctx).Error()) })()
	for {
		switch next := <-j.inbox; next.Do {
		case "check":
			j.say("held", ctx.Err() == nil || lock.Held())
		case "put":
			_, err := lock.KV().Put(ctx, next.Name, []byte(next.Value))
			j.say("written", describe(err))
		default:
			return nil
		}
	}
}

func main() {
	client, err := ringfence.Connect(context.Background(), ringfence.WithTimeout(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	jobs := map[string]job{}
	for input := json.NewDecoder(os.Stdin); ; {
		var next command
		if input.Decode(&next) != nil {
			return
		}
		switch next.Do {
		case "lock", "lead", "watch":
			ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(next.Limit*time.Millisecond, time.Hour))
			started := job{next, make(chan command, 16), cancel}
			jobs[next.ID] = started
			go func() { next.say("ended", describe(started.run(ctx, client))) }()
		case "cancel":
			jobs[next.ID].cancel()
		case "close":
			go func() { next.say("closed", describe(client.Close())) }()
		case "count":
			next.say("threads", runtime.NumGoroutine()-1)
		default:
			jobs[next.ID].inbox <- next
		}
	}
}
