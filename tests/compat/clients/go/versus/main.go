// Without arguments, a driver on etcd's client, which shows that the suite can fail. With THREADS
// and ROUNDS, it measures locks with that client and with ours.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"ringfence"
)

var ctx = context.Background()

func main() {
	theirs := must(etcd.New(etcd.Config{Endpoints: strings.Split(os.Getenv("RINGFENCE_ENDPOINTS"), ",")}))
	if len(os.Args) == 1 {
		drive(theirs)
		return
	}
	threads, rounds := must(strconv.Atoi(os.Args[1])), must(strconv.Atoi(os.Args[2]))
	ours, session := must(ringfence.Connect(ctx)), must(concurrency.NewSession(theirs))
	for range rounds {
		fmt.Println(rate(threads, func(name string) {
			must(0, must(ours.Lock(ctx, name)).Release())
		}), rate(threads, func(name string) {
			mutex := concurrency.NewMutex(session, name)
			must(0, mutex.Lock(ctx))
			must(0, mutex.Unlock(ctx))
		}))
	}
}

// rate returns the cycles per second. Each thread has its own lock.
func rate(threads int, cycle func(name string)) float64 {
	var cycles atomic.Int64
	var group sync.WaitGroup
	begun := time.Now()
	for thread := range threads {
		group.Go(func() {
			for goesOn := true; goesOn; goesOn = time.Since(begun) < time.Second/10 {
				cycle(fmt.Sprint("bench-", thread))
				cycles.Add(1)
			}
		})
	}
	group.Wait()
	return float64(cycles.Load()) / time.Since(begun).Seconds()
}

func drive(client *etcd.Client) {
	sessions := map[string]*concurrency.Session{}
	for input := json.NewDecoder(os.Stdin); ; {
		var next struct {
			Do, ID, Name string
			TTL          int
		}
		if input.Decode(&next) != nil {
			return
		}
		say := func(event string, value any) {
			json.NewEncoder(os.Stdout).Encode(map[string]any{"id": next.ID, "event": event, "value": value})
		}
		switch next.Do {
		case "lock", "lead":
			session := must(concurrency.NewSession(client, concurrency.WithTTL(next.TTL/1000)))
			mutex := concurrency.NewMutex(session, next.Name)
			must(0, mutex.Lock(ctx))
			sessions[next.ID] = session
			say("acquired", must(client.Get(ctx, mutex.Key())).Kvs[0].CreateRevision)
			context.AfterFunc(session.Ctx(), func() { say("lost", true) })
		case "check":
			say("held", sessions[next.ID].Ctx().Err() == nil)
		case "count":
			say("threads", len(sessions))
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
