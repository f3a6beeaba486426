// The driver for Go, HTTP and the shell. ../../interfaces/driver.py describes its lines.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	valueBytes  = 256
	stride      = 7919
	writerPause = 10 * time.Millisecond
	// A watched value is the time of its put, or one of these.
	hello, stop = 0, 1
)

var (
	ctx     = context.Background()
	started = time.Now()
)

type client interface {
	put(key, value string)
	lock(caller int, name string) (release func())
	// watch passes each value to goesOn, until that returns false.
	watch(prefix string, goesOn func(value string) bool)
}

type turn struct {
	client               client
	name                 string
	callers, keys        int
	durationUs, settleUs int64
	begunUs              int64
	mutex                sync.Mutex
	samples              []byte
}

func main() {
	client := connect(os.Args[1], strings.Split(os.Args[len(os.Args)-1], ","))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var workload string
		t := &turn{client: client, begunUs: nowUs()}
		must(fmt.Sscan(lines.Text(), &workload, &t.name, &t.callers, &t.keys, &t.durationUs, &t.settleUs))
		map[string]func(){"put": t.put, "lock": t.lock, "handoff": t.handOff, "watch": t.watch}[workload]()
		fmt.Printf("%d%s\n", nowUs()-t.begunUs, t.samples)
	}
}

func connect(kind string, endpoints []string) client {
	switch kind {
	case "ringfence":
		return newRingfence(endpoints)
	case "etcd":
		return newEtcd(endpoints)
	case "ringfence-http":
		return &ringfenceHTTP{address: endpoints[0]}
	case "etcd-http":
		return &etcdHTTP{address: endpoints[0]}
	default:
		return newShell(strings.TrimSuffix(kind, "-shell"), os.Args[2], endpoints)
	}
}

func (t *turn) record(sinceUs int64) {
	tookUs := nowUs() - sinceUs
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.samples = fmt.Append(t.samples, " ", tookUs)
}

func (t *turn) hasTime() bool { return nowUs() < t.begunUs+t.durationUs }

func (t *turn) everyCaller(work func(caller int)) *sync.WaitGroup {
	var group sync.WaitGroup
	for caller := range t.callers {
		group.Go(func() { work(caller) })
	}
	return &group
}

func (t *turn) repeat(operation func(caller, step int)) {
	t.everyCaller(func(caller int) {
		for step := caller; step == caller || t.hasTime(); step += t.callers {
			begun := nowUs()
			operation(caller, step)
			t.record(begun)
		}
	}).Wait()
}

func (t *turn) put() {
	value := valueOf(0)
	t.repeat(func(_, step int) { t.client.put(fmt.Sprintf("keys/%08d", step*stride%t.keys), value) })
}

func (t *turn) lock() {
	t.repeat(func(caller, _ int) { t.client.lock(caller, fmt.Sprint(t.name, "-", caller))() })
}

func (t *turn) handOff() {
	var releasedUs atomic.Int64
	for len(t.samples) == 0 || t.hasTime() {
		release := t.client.lock(t.callers, t.name)
		waiters := t.everyCaller(func(caller int) {
			release := t.client.lock(caller, t.name)
			t.record(releasedUs.Swap(nowUs()))
			release()
		})
		time.Sleep(time.Duration(t.settleUs) * time.Microsecond)
		releasedUs.Store(nowUs())
		release()
		waiters.Wait()
	}
}

func (t *turn) watch() {
	var listening atomic.Int64
	watchers := t.everyCaller(func(int) {
		announce := sync.OnceFunc(func() { listening.Add(1) })
		t.client.watch(t.name+"/", func(value string) bool {
			number := must(strconv.ParseInt(value, 10, 64))
			announce()
			if number != hello && number != stop {
				t.record(number)
			}
			return number != stop
		})
	})
	writer := t.client
	if commands, isShell := writer.(*shell); isShell {
		// The start of a writing process would hide the watcher's delay.
		writer = commands.overHTTP
	}
	write := func(number int64) {
		writer.put(t.name+"/key", valueOf(number))
		time.Sleep(writerPause)
	}
	for listening.Load() < int64(t.callers) {
		write(hello)
	}
	for endUs := nowUs() + t.durationUs; nowUs() < endUs; {
		write(nowUs())
	}
	write(stop)
	watchers.Wait()
}

// perCaller keeps a session for each caller, because a session can't queue behind itself.
type perCaller[T any] struct{ sessions sync.Map }

func (p *perCaller[T]) get(caller int, open func() T) T {
	session, found := p.sessions.Load(caller)
	if !found {
		session = open()
		p.sessions.Store(caller, session)
	}
	return session.(T)
}

func nowUs() int64 { return time.Since(started).Microseconds() }

func valueOf(number int64) string { return fmt.Sprintf("%0*d", valueBytes, number) }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
