package ringfence_test

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"ringfence"
	pb "ringfence/ringfencepb"
)

// A belief is a fake member's view of the cluster.
type belief struct{ cluster, leader, term uint64 }

var firstTerm, nextTerm = belief{1, 1, 5}, belief{1, 2, 6}

// A fakeMember runs in memory. Under synctest its clock is fake too, so tests can compare times.
type fakeMember struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedKvServer
	pb.UnimplementedWatchServer
	id     uint64
	belief atomic.Pointer[belief]
	// A frozen member answers nothing, and an old one has no heartbeats.
	isFrozen, isOld atomic.Bool
	// Unless this is set, a watch gets no message.
	confirmsWatches atomic.Bool
	connections     atomic.Int64
	// Each answer to a check or a read takes this long.
	checkDelay, readDelay atomic.Int64
	write                 func(context.Context, *pb.TxnRequest) error
	// In a client's first minutes, only a survey asks stale questions.
	checks, staleQuestions, reads, watches, streams, listeners atomic.Int64
}

func address(id uint64) string { return fmt.Sprint("127.0.0.1:", id) }

// answer waits for the delay, and then while the member is frozen.
func (m *fakeMember) answer(ctx context.Context, delay time.Duration) (*pb.ResponseHeader, error) {
	for ; delay > 0 || m.isFrozen.Load(); delay = 0 {
		select {
		case <-time.After(max(delay, time.Millisecond)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	known := m.belief.Load()
	return &pb.ResponseHeader{ClusterId: known.cluster, NodeId: m.id, Term: known.term}, nil
}

func (m *fakeMember) Members(ctx context.Context, request *pb.ClusterMembersRequest) (*pb.ClusterMembersResponse, error) {
	if request.Consistency == pb.Consistency_CONSISTENCY_STALE {
		m.staleQuestions.Add(1)
	} else if m.checks.Add(1); m.belief.Load().leader == 0 {
		return nil, status.Error(codes.Unavailable, "no majority")
	}
	header, err := m.answer(ctx, time.Duration(m.checkDelay.Load()))
	members := []*pb.Member{{NodeId: m.id, ClientAddress: address(m.id)}}
	return &pb.ClusterMembersResponse{Header: header, Leader: m.belief.Load().leader, Members: members}, err
}

func (m *fakeMember) Heartbeats(_ *pb.ClusterHeartbeatsRequest, stream pb.Cluster_HeartbeatsServer) error {
	if m.streams.Add(1); m.isOld.Load() {
		return status.Error(codes.Unimplemented, "")
	}
	m.listeners.Add(1)
	defer m.listeners.Add(-1)
	for delay := time.Duration(0); ; delay = 250 * time.Millisecond {
		header, err := m.answer(stream.Context(), delay)
		if err != nil {
			return err
		}
		stream.Send(&pb.ClusterHeartbeatsResponse{Header: header, NextWithinMs: 450})
	}
}

func (m *fakeMember) Range(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
	m.reads.Add(1)
	header, err := m.answer(ctx, time.Duration(m.readDelay.Load()))
	return &pb.RangeResponse{Header: header}, err
}

func (m *fakeMember) Txn(ctx context.Context, request *pb.TxnRequest) (*pb.TxnResponse, error) {
	return &pb.TxnResponse{}, m.write(ctx, request)
}

func (m *fakeMember) Watch(stream pb.Watch_WatchServer) error {
	m.watches.Add(1)
	defer m.watches.Add(-1)
	if m.confirmsWatches.Load() {
		stream.Send(&pb.WatchResponse{})
	}
	<-stream.Context().Done()
	return nil
}

// startFakes returns a leader, a follower, and a client that also knows a member that is down.
func startFakes(t *testing.T, options ...ringfence.Option) (leader, follower *fakeMember, client *ringfence.Client) {
	leader, follower = &fakeMember{id: 1}, &fakeMember{id: 2}
	listeners := map[string]*bufconn.Listener{}
	members := map[string]*fakeMember{address(1): leader, address(2): follower}
	for _, member := range []*fakeMember{leader, follower} {
		member.belief.Store(&firstTerm)
		listener, server := bufconn.Listen(1<<20), grpc.NewServer(grpc.WaitForHandlers(true))
		pb.RegisterClusterServer(server, member)
		pb.RegisterKvServer(server, member)
		pb.RegisterWatchServer(server, member)
		pb.RegisterSessionServer(server, fakeSessions{})
		go server.Serve(listener)
		t.Cleanup(server.Stop)
		listeners[address(member.id)] = listener
	}
	dial := func(ctx context.Context, _, to string) (net.Conn, error) {
		if listeners[to] == nil {
			return nil, net.ErrClosed
		}
		members[to].connections.Add(1)
		return listeners[to].DialContext(ctx)
	}
	client = must(ringfence.Connect(t.Context(), append(options, ringfence.WithoutEnvironment(),
		ringfence.WithEndpoints(address(1), address(2), address(3)), ringfence.WithDialer(dial))...))
	t.Cleanup(func() { client.Close() })
	time.Sleep(time.Second / 2)
	for _, member := range []*fakeMember{leader, follower} {
		member.checks.Store(0)
		member.staleQuestions.Store(0)
	}
	return leader, follower, client
}

type fakeSessions struct{ pb.UnimplementedSessionServer }

func (fakeSessions) Open(context.Context, *pb.SessionOpenRequest) (*pb.SessionOpenResponse, error) {
	return &pb.SessionOpenResponse{SessionId: 7}, nil
}
