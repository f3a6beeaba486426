package ringfence_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ringfence"
)

// startWatches keeps the watches open until the test ends, and waits until they have settled.
func startWatches(t *testing.T, client *ringfence.Client, count int) {
	for range count {
		go func() {
			for range client.Watch(t.Context(), "key") {
			}
		}()
	}
	time.Sleep(time.Second)
}

func TestNewWatchesOpenInTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _, client := startFakes(t)
		startWatches(t, client, 300)
		equal(t, leader.watches.Load(), 128)
	})
}

func TestOnlyVeryManyWatchesGetASecondConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _, client := startFakes(t)
		leader.confirmsWatches.Store(true)
		before := leader.connections.Load()
		startWatches(t, client, 1000)
		equal(t, leader.connections.Load(), before)
		startWatches(t, client, 200)
		equal(t, leader.connections.Load(), before+1)
		equal(t, leader.watches.Load(), 1200)
	})
}
