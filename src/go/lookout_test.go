package ringfence_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ringfence"
	pb "ringfence/ringfencepb"
)

// A belief is a fake member's view of the cluster.
type belief struct{ cluster, leader, term uint64 }

var firstTerm = belief{cluster: 1, leader: 1, term: 5}

// A fakeMember answers pings only while it believes that it leads, so no survey picks a follower.
type fakeMember struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedKvServer
	id     uint64
	belief atomic.Pointer[belief]
	// The member adopts this belief when a client abandons a read.
	later atomic.Pointer[belief]
	// Reads wait until this is closed.
	proceed                 chan struct{}
	reads, pings, questions atomic.Int64
}

func (m *fakeMember) header() *pb.ResponseHeader {
	known := m.belief.Load()
	return &pb.ResponseHeader{ClusterId: known.cluster, NodeId: m.id, Term: known.term}
}

func (m *fakeMember) Members(_ context.Context, request *pb.ClusterMembersRequest) (*pb.ClusterMembersResponse, error) {
	known := m.belief.Load()
	if request.Consistency == pb.Consistency_CONSISTENCY_STALE {
		m.questions.Add(1)
	} else if m.pings.Add(1); known.leader != m.id {
		return nil, status.Error(codes.Unavailable, "no majority")
	}
	return &pb.ClusterMembersResponse{Header: m.header(), Leader: known.leader}, nil
}

func (m *fakeMember) Range(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
	m.reads.Add(1)
	select {
	case <-m.proceed:
		return &pb.RangeResponse{Header: m.header()}, nil
	case <-ctx.Done():
		if later := m.later.Load(); later != nil {
			m.belief.Store(later)
		}
		return nil, ctx.Err()
	}
}

// startFakes returns a leader, a follower, and a client that also knows a member that serves nothing.
func startFakes(t *testing.T) (leader, follower *fakeMember, client *ringfence.Client) {
	var members []*fakeMember
	var addresses []string
	for id := range uint64(3) {
		member := &fakeMember{id: id + 1, proceed: make(chan struct{})}
		member.belief.Store(&firstTerm)
		listener, server := must(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer()
		if member.id < 3 {
			pb.RegisterClusterServer(server, member)
			pb.RegisterKvServer(server, member)
		}
		go server.Serve(listener)
		t.Cleanup(server.Stop)
		members, addresses = append(members, member), append(addresses, listener.Addr().String())
	}
	client = must(ringfence.Connect(t.Context(), ringfence.WithoutEnvironment(),
		ringfence.WithEndpoints(addresses...), ringfence.WithTimeout(time.Minute)))
	t.Cleanup(func() { client.Close() })
	return members[0], members[1], client
}

// The old leader passes every ping until the client abandons a call, so pings can't help.
func TestASlowCallMovesToTheSuccessor(t *testing.T) {
	leader, successor, client := startFakes(t)
	nextTerm := belief{cluster: 1, leader: 2, term: 6}
	leader.later.Store(&nextTerm)
	successor.belief.Store(&nextTerm)
	close(successor.proceed)
	is(t, errorOf(client.KV().List(t.Context(), "key")), nil)
	equal(t, successor.reads.Load(), 1)
}

func TestASlowLeaderKeepsItsCallsAndTheQuestionsEnd(t *testing.T) {
	for name, other := range map[string]belief{
		"the same leader":     firstTerm,
		"the same, once more": {cluster: 1, leader: 1, term: 6},
		"no leader":           {cluster: 1, leader: 0, term: 6},
		"an earlier leader":   {cluster: 1, leader: 3, term: 4},
		"a stranger's leader": {cluster: 2, leader: 3, term: 6},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const calls = 20
			leader, follower, client := startFakes(t)
			follower.belief.Store(&other)
			begun := time.Now()
			var readers sync.WaitGroup
			for range calls {
				readers.Go(func() { is(t, errorOf(client.KV().List(t.Context(), "key")), nil) })
			}
			for leader.reads.Load() < calls && time.Since(begun) < time.Minute {
				time.Sleep(time.Millisecond)
			}
			allowed := int64((time.Since(begun)+2*time.Second)/(200*time.Millisecond)) + 4
			time.Sleep(5 * time.Second)
			close(leader.proceed)
			readers.Wait()
			equal(t, leader.reads.Load(), calls)
			// A survey sends a ping with each of its questions.
			if asked := follower.questions.Load() - follower.pings.Load(); asked > allowed {
				t.Errorf("the client asked %d times, more than %d", asked, allowed)
			}
		})
	}
}
