package ringfence_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ringfence"
)

func atMost[T int64 | time.Duration](t *testing.T, what string, got, limit T) {
	t.Helper()
	if got > limit {
		t.Errorf("%s: got %v, want at most %v", what, got, limit)
	}
}

// watchThrice keeps three watches open, until the test ends or calls stop.
func watchThrice(t *testing.T, client *ringfence.Client) (stop func()) {
	ctx, stop := context.WithCancel(t.Context())
	for range 3 {
		go func() {
			for range client.Watch(ctx, "key") {
			}
		}()
	}
	return stop
}

func TestASlowCallLeavesAFrozenMember(t *testing.T) {
	for name, trial := range map[string]struct {
		other  belief
		within time.Duration
	}{
		"at once for a successor": {nextTerm, 400 * time.Millisecond},
		"or else after a grace":   {firstTerm, 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader, follower, client := startFakes(t)
				leader.isFrozen.Store(true)
				follower.belief.Store(&trial.other)
				begun := time.Now()
				is(t, errorOf(client.KV().List(t.Context(), "key")), nil)
				atMost(t, "the call's time", time.Since(begun), trial.within)
				equal(t, follower.reads.Load(), 1)
			})
		})
	}
}

func TestASlowLeaderKeepsItsCallsAndTheChecksEnd(t *testing.T) {
	for name, other := range map[string]belief{
		"the same leader":     firstTerm,
		"the same, once more": {cluster: 1, leader: 1, term: 6},
		"no leader":           {cluster: 1, leader: 0, term: 6},
		"an earlier leader":   {cluster: 1, leader: 3, term: 4},
		"a stranger's leader": {cluster: 2, leader: 3, term: 6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const calls = 20
				leader, follower, client := startFakes(t)
				follower.belief.Store(&other)
				follower.checkDelay.Store(int64(300 * time.Millisecond))
				leader.checkDelay.Store(int64(700 * time.Millisecond))
				leader.readDelay.Store(int64(9 * time.Second))
				var readers sync.WaitGroup
				for range calls {
					readers.Go(func() { is(t, errorOf(client.KV().List(t.Context(), "key")), nil) })
				}
				readers.Wait()
				equal(t, leader.reads.Load(), calls)
				equal(t, follower.checks.Load() > 0, true)
				equal(t, follower.staleQuestions.Load(), 0)
				atMost(t, "the checks", leader.checks.Load(), 8)
			})
		})
	}
}

func TestAnyAnswerIsASignOfLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower, client := startFakes(t)
		leader.checkDelay.Store(int64(2 * time.Second))
		leader.readDelay.Store(int64(250 * time.Millisecond))
		var readers sync.WaitGroup
		for range 50 {
			readers.Go(func() { is(t, errorOf(client.KV().List(t.Context(), "key")), nil) })
			time.Sleep(100 * time.Millisecond)
		}
		readers.Wait()
		equal(t, follower.reads.Load()+follower.staleQuestions.Load(), 0)
	})
}

func TestWatchesShareHeartbeatsThatReplaceThePings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _, client := startFakes(t)
		stop := watchThrice(t, client)
		time.Sleep(time.Minute)
		equal(t, leader.streams.Load(), 1)
		atMost(t, "the checks", leader.checks.Load(), 1)
		stop()
		time.Sleep(4 * time.Second)
		equal(t, leader.listeners.Load(), 0)
	})
}

func TestWatchesLeaveAFrozenMember(t *testing.T) {
	for name, trial := range map[string]struct {
		isOld  bool
		within time.Duration
	}{
		"with heartbeats": {false, 900 * time.Millisecond},
		"with pings":      {true, 1700 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			for phase := range time.Duration(12) {
				synctest.Test(t, func(t *testing.T) {
					leader, follower, client := startFakes(t)
					leader.isOld.Store(trial.isOld)
					watchThrice(t, client)
					time.Sleep(2*time.Second + phase*110*time.Millisecond)
					leader.isFrozen.Store(true)
					time.Sleep(trial.within)
					equal(t, follower.watches.Load(), 3)
				})
			}
		})
	}
}

func TestWatchesFollowAHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower, client := startFakes(t)
		watchThrice(t, client)
		time.Sleep(time.Second)
		leader.belief.Store(&nextTerm)
		follower.belief.Store(&nextTerm)
		time.Sleep(time.Second)
		equal(t, follower.watches.Load(), 3)
	})
}

func TestAnOldMemberIsAskedForHeartbeatsNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _, client := startFakes(t)
		leader.isOld.Store(true)
		watchThrice(t, client)
		time.Sleep(time.Minute)
		atMost(t, "the streams", leader.streams.Load(), 6)
		atMost(t, "the checks", leader.checks.Load(), 60)
		leader.isOld.Store(false)
		time.Sleep(11 * time.Second)
		equal(t, leader.listeners.Load(), 1)
	})
}

func TestNoConnectionIsIdleForAsLongAsAMemberAllows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower, _ := startFakes(t)
		for range 6 {
			time.Sleep(620 * time.Second / 2)
			for _, member := range []*fakeMember{leader, follower} {
				questions := member.staleQuestions.Swap(0)
				equal(t, questions > 0, true)
				atMost(t, "the questions", questions, 2)
				equal(t, member.checks.Load(), 0)
			}
		}
	})
}
