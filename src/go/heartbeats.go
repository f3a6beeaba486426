package ringfence

import (
	"context"
	"time"

	pb "ringfence/ringfencepb"
)

const (
	// The first heartbeat is late after this time. Each names the time for the next.
	firstHeartbeatWithin = 450 * time.Millisecond
	// The stream stays this long after the last wait, so that a series of waits shares it.
	heartbeatsLinger = 3 * time.Second
	// The client asks again after this time if it got no heartbeat, as from a member before version
	// 0.8.0. The pings cover the waits meanwhile.
	heartbeatsRetry = 10 * time.Second
)

// listen keeps one stream of heartbeats open while the client waits or watches, until the route
// ends. A member sends them only while it reaches a majority.
func (r *router) listen(via *route) {
	for via.ctx.Err() == nil {
		if r.openWaits.Load() == 0 {
			select {
			case <-r.waitBegun:
			case <-via.ctx.Done():
			}
		}
		if sleep(via.ctx, slowAfter); r.openWaits.Load() > 0 {
			sleep(via.ctx, r.readHeartbeats(via))
		}
	}
}

// readHeartbeats reads one stream, and returns the pause before the next.
func (r *router) readHeartbeats(via *route) time.Duration {
	ctx, cancel := context.WithCancel(via.ctx)
	defer cancel()
	suspect := func() {
		via.hasHeartbeats.Store(false)
		via.suspicions.raise()
	}
	defer suspect()
	late := time.AfterFunc(firstHeartbeatWithin, suspect)
	defer late.Stop()
	// Like a probe, the stream needs no token, so a stale login can't end it.
	stream, err := pb.NewClusterClient(via.conn).Heartbeats(ctx, &pb.ClusterHeartbeatsRequest{})
	if err != nil {
		return pingInterval
	}
	retry, term := heartbeatsRetry, uint64(0)
	for needed := time.Now(); time.Since(needed) < heartbeatsLinger; retry = pingInterval {
		heartbeat, err := receive(stream, via)
		if err != nil {
			return retry
		}
		within := time.Duration(heartbeat.NextWithinMs) * time.Millisecond
		// A member with many listeners is so slow that pings notice its death sooner.
		via.hasHeartbeats.Store(within <= pingInterval)
		via.signsOfLife.Add(1)
		late.Reset(within)
		// A check shows whether another member leads now.
		if heartbeat.Header.GetTerm() != term {
			term = heartbeat.Header.GetTerm()
			via.suspicions.raise()
		}
		if r.openWaits.Load() > 0 {
			needed = time.Now()
		}
	}
	return 0
}
