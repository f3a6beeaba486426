package main

import (
	"context"
	"log"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"ringfence"
)

type ringfenceLibrary struct{ client *ringfence.Client }

func newRingfence(endpoints []string) client {
	return ringfenceLibrary{must(ringfence.Connect(ctx, ringfence.WithEndpoints(endpoints...)))}
}

func (r ringfenceLibrary) put(key, value string) { must(r.client.KV().Put(ctx, key, []byte(value))) }

func (r ringfenceLibrary) lock(_ int, name string) func() {
	lock := must(r.client.Lock(ctx, name))
	return func() { check(lock.Release()) }
}

func (r ringfenceLibrary) watch(prefix string, goesOn func(string) bool) {
	for change, err := range r.client.Watch(ctx, prefix) {
		check(err)
		if !goesOn(string(change.Events[0].Value)) {
			return
		}
	}
}

type etcdLibrary struct {
	client   *etcd.Client
	sessions perCaller[*concurrency.Session]
}

func newEtcd(endpoints []string) client {
	return &etcdLibrary{client: must(etcd.New(etcd.Config{Endpoints: endpoints}))}
}

func (e *etcdLibrary) put(key, value string) { must(e.client.Put(ctx, key, value)) }

func (e *etcdLibrary) lock(caller int, name string) func() {
	open := func() *concurrency.Session { return must(concurrency.NewSession(e.client)) }
	mutex := concurrency.NewMutex(e.sessions.get(caller, open), name)
	check(mutex.Lock(ctx))
	return func() { check(mutex.Unlock(ctx)) }
}

func (e *etcdLibrary) watch(prefix string, goesOn func(string) bool) {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for response := range e.client.Watch(watching, prefix, etcd.WithPrefix()) {
		for _, event := range response.Events {
			if !goesOn(string(event.Kv.Value)) {
				return
			}
		}
	}
	log.Fatal("the watch has ended")
}
