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
	TTL, Limit, Idle    time.Duration
	Skip                bool
	User                string
	PasswordFile        string `json:"password_file"`
	After               *uint64
	OnError             string `json:"on_error"`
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

func (c command) writePlainly(kv ringfence.KV) (err error) {
	if c.Do == "delete" {
		_, err = kv.Delete(context.Background(), c.Name)
	} else {
		_, err = kv.Put(context.Background(), c.Name, []byte(c.Value))
	}
	return err
}

type job struct {
	command
	inbox  chan command
	cancel context.CancelFunc
	status *ringfence.CampaignStatus
}

func (j job) run(ctx context.Context, client *ringfence.Client) error {
	defer j.cancel()
	ttl := ringfence.WithTTL(j.TTL * time.Millisecond)
	switch j.Do {
	case "lock":
		return client.WithLock(ctx, j.Name, j.work, ttl)
	case "lead":
		return client.Election(j.Name).Lead(ctx, "go", j.work, ttl)
	case "once":
		options := []ringfence.LockOption{ttl}
		if j.Skip {
			options = append(options, ringfence.WithSkipIfBusy())
		}
		ran, err := client.Once(ctx, j.Name, j.work, options...)
		if err == nil {
			j.say("ran", ran)
		}
		return err
	case "reenter":
		return client.WithLock(ctx, j.Name, func(ctx context.Context, lock *ringfence.Lock) error {
			return errors.Join(j.work(ctx, lock), client.WithLock(ctx, j.Name, j.work, ttl, ringfence.WithShared()))
		}, ttl, ringfence.WithShared())
	case "deploy":
		go client.Election(j.Name+"-standby").Lead(ctx, "go", j.sleep, ttl)
		go client.Election(j.Name).Lead(ctx, "go", func(ctx context.Context, term *ringfence.Lock) error {
			j.say("acquired", term.Token())
			return j.sleep(ctx, term)
		}, ttl)
		<-j.inbox
		client.Close()
		os.Exit(0)
	case "serve":
		return j.serve(client, append(j.onError(), ttl, ringfence.WithStatus(j.status)))
	case "batch":
		// A cancellation is how a Go program's campaign ends at a deploy.
		if err := client.Election(j.Name).Lead(ctx, "go", j.batch, ttl); !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	case "hang":
		limit := ringfence.WithMaxHold(j.Limit * time.Millisecond)
		go client.WithLock(context.Background(), j.Name, j.hang, ttl, limit)
		return client.WithLock(context.Background(), j.Name, j.hang, ttl, limit)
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

var errJob = errors.New("the job failed")

func (j job) onError() []ringfence.LockOption {
	var failures int
	twice := func(error) bool {
		failures++
		return failures <= 2
	}
	return map[string][]ringfence.LockOption{
		"continue": {ringfence.WithKeepGoing()},
		"twice":    {ringfence.WithKeepGoingIf(twice)},
	}[j.OnError]
}

func (j job) serve(client *ringfence.Client, options []ringfence.LockOption) (err error) {
	if j.User != "" {
		if client, err = ringfence.New(ringfence.WithLogin(j.User, j.PasswordFile)); err != nil {
			return err
		}
	}
	if j.Idle != 0 {
		options = append(options, ringfence.WithMaxIdle(j.Idle*time.Millisecond))
	}
	return client.Election(j.Name).Lead(context.Background(), "go", func(ctx context.Context, term *ringfence.Lock) error {
		j.say("acquired", term.Token())
		defer j.say("stopped", true)
		return j.step(ctx, client, term)
	}, options...)
}

func (j job) repeat(ctx context.Context, term *ringfence.Lock) error {
	for j.say("working", true); term.Held() && ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		switch j.Value {
		case "progress":
			term.Progress()
		case "check":
			term.Err()
		}
	}
	select {}
}

func (j job) persist(ctx context.Context, client *ringfence.Client, term *ringfence.Lock) (err error) {
	for ; err == nil; err = term.Sleep(ctx, 5*time.Second) {
		if _, err := client.KV().List(ctx, "key"); err == nil {
			j.say("working", true)
		}
	}
	return err
}

func (j job) batch(ctx context.Context, term *ringfence.Lock) error {
	j.say("acquired", term.Token())
	<-ctx.Done()
	j.say("stopping", true)
	<-j.inbox
	_, err := term.KV().Put(context.WithoutCancel(ctx), j.Name+"-cursor", []byte("saved"))
	return err
}

func (j job) hang(_ context.Context, lock *ringfence.Lock) error {
	j.say("acquired", lock.Token())
	<-j.inbox
	j.say("working", true)
	select {}
}

func (j job) step(ctx context.Context, client *ringfence.Client, term *ringfence.Lock) error {
	limit := cmp.Or(j.Limit, j.TTL) * time.Millisecond
	switch j.Value {
	case "fail":
		return errJob
	case "return":
		return nil
	case "abort":
		child, cancel := context.WithCancel(ctx)
		cancel()
		return child.Err()
	case "crash":
		panic(errJob)
	case "sleep":
		return term.Sleep(context.Background(), time.Hour)
	case "progress", "check", "stall":
		return j.repeat(ctx, term)
	case "persist":
		return j.persist(ctx, client, term)
	case "write":
		return j.write(ctx, term)
	case "guard":
		lock, err := client.Lock(ctx, j.Name+"-job", ringfence.WithTTL(limit))
		if err != nil {
			return err
		}
		defer lock.Release()
		return j.sleep(lock.Context(), lock)
	case "read":
		return j.read(ctx, limit)
	case "once":
		_, err := client.Once(ctx, j.Name+"-job", j.sleep, ringfence.WithTTL(limit))
		return err
	case "swallow":
		<-ctx.Done()
	}
	return client.WithLock(ctx, j.Name+"-job", j.sleep, ringfence.WithTTL(limit))
}

func (j job) write(ctx context.Context, term *ringfence.Lock) error {
	for ; ; time.Sleep(100 * time.Millisecond) {
		if _, err := term.KV().Put(ctx, j.Name+"-key", nil); err != nil {
			return err
		}
		j.say("working", true)
	}
}

func (j job) read(ctx context.Context, timeout time.Duration) error {
	impatient, err := ringfence.New(ringfence.WithTimeout(timeout))
	if err != nil {
		return err
	}
	defer impatient.Close()
	for j.say("working", true); err == nil; time.Sleep(100 * time.Millisecond) {
		_, err = impatient.KV().List(ctx, "key")
	}
	return err
}

func (j job) sleep(ctx context.Context, _ *ringfence.Lock) error {
	j.say("working", true)
	<-ctx.Done()
	return ctx.Err()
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
		case "proclaim":
			j.say("proclaimed", describe(lock.Proclaim(ctx, next.Value)))
		case "fail":
			return errJob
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
		case "lock", "lead", "watch", "once", "serve", "reenter", "deploy", "batch", "hang":
			ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(next.Limit*time.Millisecond, time.Hour))
			started := job{next, make(chan command, 16), cancel, &ringfence.CampaignStatus{}}
			jobs[next.ID] = started
			go func() { next.say("ended", describe(started.run(ctx, client))) }()
		case "cancel":
			jobs[next.ID].cancel()
		case "write", "delete":
			go func() { next.say("written", describe(next.writePlainly(client.KV()))) }()
		case "holders":
			holders, err := client.Holders(context.Background(), next.Name)
			if err != nil {
				log.Fatal(err)
			}
			pairs := [][]any{}
			for _, holder := range holders {
				pairs = append(pairs, []any{holder.Token, holder.Value})
			}
			next.say("holders", pairs)
		case "status":
			status := jobs[next.ID].status
			next.say("status", []any{status.State(), describe(status.LastError())})
		case "close":
			go func() { next.say("closed", describe(client.Close())) }()
		case "count":
			next.say("threads", runtime.NumGoroutine()-1)
		default:
			jobs[next.ID].inbox <- next
		}
	}
}
