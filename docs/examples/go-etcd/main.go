// Takes a lock with etcd's client, and writes under its fencing token. Arguments: NAME STEPS.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: locked NAME STEPS")
	}
	name, steps := os.Args[1], must(strconv.Atoi(os.Args[2]))
	members := cmp.Or(os.Getenv("RINGFENCE_ENDPOINTS"), "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603")
	client := must(etcd.New(etcd.Config{Endpoints: strings.Split(members, ",")}))
	defer client.Close()

	session := must(concurrency.NewSession(client, concurrency.WithTTL(10)))
	defer session.Close() // Releases the lock.
	mutex := concurrency.NewMutex(session, name)
	if err := mutex.Lock(context.Background()); err != nil {
		log.Fatal(err)
	}

	// Fails if the lock is lost, and then changes nothing.
	fenced := func(operation etcd.Op) *etcd.TxnResponse {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		response := must(client.Txn(ctx).If(mutex.IsOwner()).Then(operation).Commit())
		if !response.Succeeded {
			log.Fatal("lost")
		}
		return response
	}
	token := fenced(etcd.OpGet(mutex.Key())).Responses[0].GetResponseRange().Kvs[0].CreateRevision
	fmt.Println("ours, with token", token)
	for step := 1; step <= steps; step++ {
		fenced(etcd.OpPut("work/"+name, fmt.Sprint(token, step)))
		time.Sleep(300 * time.Millisecond)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
