// redsync through the proxy, and as a Sentinel client. See programs.py.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

func mutex(bySentinels bool) *redsync.Mutex {
	var client *redis.Client
	if bySentinels {
		members := strings.Split(os.Args[2], ",")
		client = redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: members, ReadTimeout: time.Minute})
	} else {
		client = redis.NewClient(&redis.Options{Addr: os.Args[1], ReadTimeout: time.Minute})
	}
	return redsync.New(goredis.NewPool(client)).NewMutex(fmt.Sprint("redsync-", bySentinels),
		redsync.WithExpiry(10*time.Minute), redsync.WithTries(10000), redsync.WithRetryDelay(10*time.Millisecond))
}

func must(done bool, err error) {
	if !done || err != nil {
		log.Panic(done, err)
	}
}

func contend(lock *redsync.Mutex, inside *sync.Mutex) {
	for range 3 {
		must(true, lock.Lock())
		must(inside.TryLock(), nil)
		time.Sleep(5 * time.Millisecond)
		inside.Unlock()
		must(lock.Unlock())
	}
}

func main() {
	owners := []*redsync.Mutex{mutex(false), mutex(true)}
	rivals := []*redsync.Mutex{mutex(false), mutex(true)}
	for _, owner := range owners {
		must(true, owner.TryLock())
	}
	fmt.Println("ready")
	for killed := false; !killed; time.Sleep(50 * time.Millisecond) {
		_, err := os.Stat("killed")
		killed = err == nil
		for _, rival := range rivals {
			must(rival.TryLock() != nil, nil)
		}
	}
	for nth, owner := range owners {
		must(owner.Extend())
		must(owner.Unlock())
		var inside sync.Mutex
		var all sync.WaitGroup
		for range 3 {
			all.Add(1)
			go func() {
				defer all.Done()
				contend(mutex(nth == 1), &inside)
			}()
		}
		all.Wait()
	}
}
