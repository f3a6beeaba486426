// Without arguments, a driver on etcd's client, which shows that the suite can fail. With
// "storm", the same with pings. With THREADS and ROUNDS, it measures locks with that client and
// with ours.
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
	config := etcd.Config{Endpoints: strings.Split(os.Getenv("RINGFENCE_ENDPOINTS"), ",")}
	if len(os.Args) == 2 {
		// By default etcd's client sends no pings, so its watches stay with a frozen member.
		config.DialKeepAliveTime, config.DialKeepAliveTimeout = 10*time.Second, 3*time.Second
	}
	theirs := must(etcd.New(config))
	if len(os.Args) <= 2 {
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
			Detached     bool
		}
		if input.Decode(&next) != nil {
			return
		}
		say := func(event string, value any) {
			json.NewEncoder(os.Stdout).Encode(map[string]any{"id": next.ID, "event": event, "value": value})
		}
		switch next.Do {
		case "lock", "lead":
			if next.Detached {
				go lock(client, next.Name, next.TTL, say)
			} else {
				sessions[next.ID] = lock(client, next.Name, next.TTL, say)
			}
		case "watch":
			go watch(client, next.Name, say)
		case "check":
			say("held", sessions[next.ID].Ctx().Err() == nil)
		case "count":
			say("threads", len(sessions))
		}
	}
}

func lock(client *etcd.Client, name string, ttlMs int, say func(string, any)) *concurrency.Session {
	session := must(concurrency.NewSession(client, concurrency.WithTTL(ttlMs/1000)))
	mutex := concurrency.NewMutex(session, name)
	must(0, mutex.Lock(ctx))
	say("acquired", must(client.Get(ctx, mutex.Key())).Kvs[0].CreateRevision)
	context.AfterFunc(session.Ctx(), func() { say("lost", true) })
	return session
}

// watch expects no keys at its start, and one key in each revision.
func watch(client *etcd.Client, prefix string, say func(string, any)) {
	changes := client.Watch(ctx, prefix, etcd.WithPrefix())
	say("snapshot", 0)
	var last etcd.WatchResponse
	for last = range changes {
		for _, event := range last.Events {
			say("change", []int64{event.Kv.ModRevision, 1})
		}
	}
	say("ended", fmt.Sprint(last.Err()))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
