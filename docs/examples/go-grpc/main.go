package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	pb "coordinate/ringfence"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
)

const (
	ttl           = 10 * time.Second
	serviceConfig = `{"loadBalancingConfig": [{"round_robin": {}}], "methodConfig": [{"timeout": "3s",
		"name": [{"service": "ringfence.v1.Session"}, {"service": "ringfence.v1.Kv"}]}]}`
)

var interrupted = []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Unknown}

// The token's file. Each call reads it, since the token may have been renewed.
type login string

func (file login) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if file == "" {
		return nil, nil
	}
	token, err := os.ReadFile(string(file))
	return map[string]string{"authorization": "Bearer " + strings.TrimSpace(string(token))}, err
}

func (login) RequireTransportSecurity() bool { return false }

func connect() *grpc.ClientConn {
	members := cmp.Or(os.Getenv("RINGFENCE_ENDPOINTS"), "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603")
	var state resolver.State
	for _, member := range strings.Split(members, ",") {
		address := resolver.Address{Addr: strings.TrimPrefix(member, "http://")}
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{address}})
	}
	list := manual.NewBuilderWithScheme("members")
	list.InitialState(state)
	conn, err := grpc.NewClient("members:///ringfence", grpc.WithResolvers(list),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultServiceConfig(serviceConfig),
		grpc.WithPerRPCCredentials(login(os.Getenv("RINGFENCE_CREDENTIALS"))),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}))
	if err != nil {
		log.Fatal(err)
	}
	return conn
}

// Opens a session. The context is cancelled when the session or its lease ends.
func open(sessions pb.SessionClient) (context.Context, uint64) {
	ctx, over := context.WithCancel(context.Background())
	lease := time.AfterFunc(ttl, over)
	request := &pb.SessionOpenRequest{TtlMs: uint64(ttl.Milliseconds()), Owner: fmt.Sprint("go ", os.Getpid())}
	id := repeat(ctx, func(uint64) (*pb.SessionOpenResponse, error) {
		lease.Reset(ttl)
		return sessions.Open(ctx, request)
	}).SessionId
	go func() {
		for ctx.Err() == nil {
			sent := time.Now()
			answer, err := sessions.RenewOnce(ctx, &pb.SessionRenewRequest{SessionIds: []uint64{id}})
			if err != nil {
				time.Sleep(200 * time.Millisecond)
				continue
			}
			if !answer.Renewals[0].Alive || !lease.Reset(ttl*99/100-time.Since(sent)) {
				over()
			}
			time.Sleep(ttl / 3)
		}
	}()
	return ctx, id
}

// Retries a call that is safe to repeat.
func repeat[Answer any](ctx context.Context, call func(attempt uint64) (Answer, error)) Answer {
	for attempt := uint64(1); ; attempt++ {
		answer, err := call(attempt)
		if err == nil {
			return answer
		}
		if !slices.Contains(interrupted, status.Code(err)) || ctx.Err() != nil {
			log.Fatal(err)
		}
		log.Print(err)
		time.Sleep(200 * time.Millisecond)
	}
}

func work(ctx context.Context, kv pb.KvClient, name string, session, token uint64) {
	// Fails once the token no longer owns the lock.
	save := func(step int) bool {
		put := &pb.PutRequest{Key: []byte("work/" + name), Value: fmt.Appendf(nil, "%d %d", token, step)}
		write := &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte(name), Target: &pb.Compare_Holds{Holds: token}}},
			Then:    []*pb.TxnOp{{Op: &pb.TxnOp_Put{Put: put}}},
			// Keeps a late copy of this write from undoing the next step.
			RequestId: &pb.RequestId{SessionId: session, Sequence: uint64(step)},
		}
		return repeat(ctx, func(uint64) (*pb.TxnResponse, error) { return kv.Txn(ctx, write) }).Succeeded
	}
	for step := 1; step <= 10; step++ {
		if ctx.Err() != nil || !save(step) {
			log.Fatal("lost")
		}
		time.Sleep(300 * time.Millisecond)
	}
}

func watch(watches pb.WatchClient, prefix string) {
	var following uint64 // The next revision; 0 asks for a snapshot.
	for ; ; time.Sleep(200 * time.Millisecond) {
		stream, err := watches.Watch(context.Background())
		if err != nil {
			log.Print(err)
			continue
		}
		stream.Send(&pb.WatchRequest{Request: &pb.WatchRequest_Create{Create: &pb.WatchCreate{WatchId: 1,
			Key: []byte(prefix), Prefix: true, Fragment: true, StartRevision: following, Snapshot: following == 0}}})
		stream.CloseSend()
		var stateRevision uint64
		var state []*pb.KeyValue
		var events []*pb.Event
		for {
			answer, err := stream.Recv()
			if err != nil {
				log.Print(err)
				break
			}
			if part := answer.GetSnapshot(); part != nil {
				if part.Revision != stateRevision {
					stateRevision, state = part.Revision, nil
				}
				state = append(state, part.Kvs...)
				if part.Complete {
					fmt.Println("state of revision", part.Revision)
					for _, kv := range state {
						show("is", kv)
					}
					following = part.Revision + 1
				}
			} else if part := answer.GetEvents(); part != nil {
				events = append(events, part.Events...)
				if part.More {
					continue
				}
				for _, event := range events {
					show(map[bool]string{false: "put", true: "delete"}[event.Kind == pb.Event_KIND_DELETE], event.Kv)
					following = event.Kv.ModRevision + 1
				}
				events = nil
			} else if progress := answer.GetProgress(); progress != nil {
				following = progress.Revision + 1
			} else if canceled := answer.GetCanceled(); canceled != nil {
				if canceled.Reason == pb.WatchCanceled_REASON_INVALID {
					log.Fatal(canceled.Message)
				}
				if canceled.Reason != pb.WatchCanceled_REASON_UNAVAILABLE {
					following = 0
				}
			}
		}
	}
}

func show(what string, kv *pb.KeyValue) {
	fmt.Printf("%s %d %s %s\n", what, kv.ModRevision, kv.Key, kv.Value)
}

func main() {
	conn := connect()
	command, name := os.Args[1], []byte(os.Args[2])
	if command == "watch" {
		watch(pb.NewWatchClient(conn), os.Args[2])
	}
	sessions := pb.NewSessionClient(conn)
	ctx, session := open(sessions)
	claim := repeat(ctx, func(attempt uint64) (interface{ GetClaim() *pb.Claim }, error) {
		if command == "lock" {
			request := &pb.LockAcquireRequest{Name: name, SessionId: session, Attempt: attempt}
			return pb.NewLockClient(conn).Acquire(ctx, request)
		}
		request := &pb.ElectionCampaignRequest{Name: name, SessionId: session, Attempt: attempt, Value: []byte(os.Args[3])}
		return pb.NewElectionClient(conn).Campaign(ctx, request)
	}).GetClaim()
	fmt.Println("ours, with token", claim.Token)
	work(ctx, pb.NewKvClient(conn), os.Args[2], session, claim.Token)
	repeat(ctx, func(uint64) (*pb.SessionCloseResponse, error) {
		answer, err := sessions.Close(ctx, &pb.SessionCloseRequest{SessionId: session})
		if status.Code(err) == codes.NotFound { // An earlier attempt closed it.
			err = nil
		}
		return answer, err
	})
}
