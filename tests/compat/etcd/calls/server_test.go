package calls

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"regexp"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// patience bounds every wait. It is long, so that a slow machine fails nothing.
const patience = 90 * time.Second

// A transport is gRPC, or the JSON gateway's path.
type transport string

const (
	overGRPC     transport = "gRPC"
	overJSON     transport = "/v3/"
	overBetaJSON transport = "/v3beta/"
	// asStream uses RangeStream for a RangeRequest.
	asStream transport = "stream"
)

var routes = map[string]struct{ method, path string }{
	"Range":           {"etcdserverpb.KV/Range", "kv/range"},
	"Put":             {"etcdserverpb.KV/Put", "kv/put"},
	"DeleteRange":     {"etcdserverpb.KV/DeleteRange", "kv/deleterange"},
	"Txn":             {"etcdserverpb.KV/Txn", "kv/txn"},
	"Compaction":      {"etcdserverpb.KV/Compact", "kv/compaction"},
	"LeaseGrant":      {"etcdserverpb.Lease/LeaseGrant", "lease/grant"},
	"LeaseRevoke":     {"etcdserverpb.Lease/LeaseRevoke", "lease/revoke"},
	"LeaseKeepAlive":  {"etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive"},
	"LeaseTimeToLive": {"etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive"},
	"LeaseLeases":     {"etcdserverpb.Lease/LeaseLeases", "lease/leases"},
	"Lock":            {"v3lockpb.Lock/Lock", "lock/lock"},
	"Unlock":          {"v3lockpb.Lock/Unlock", "lock/unlock"},
	"Campaign":        {"v3electionpb.Election/Campaign", "election/campaign"},
	"Proclaim":        {"v3electionpb.Election/Proclaim", "election/proclaim"},
	"Leader":          {"v3electionpb.Election/Leader", "election/leader"},
	"Resign":          {"v3electionpb.Election/Resign", "election/resign"},
}

func callName(request proto.Message) string {
	name := proto.MessageName(request).Name()
	return string(name[:len(name)-len("Request")])
}

func emptyResponse(request proto.Message) proto.Message {
	name := protoreflect.Name(callName(request) + "Response")
	full := proto.MessageName(request).Parent().Append(name)
	return must(protoregistry.GlobalTypes.FindMessageByName(full)).New().Interface()
}

// An answer has either a response or a refusal.
type answer struct {
	response   proto.Message
	refusal    string
	httpStatus int
}

func (a answer) String() string {
	switch {
	case a.response != nil:
		return show(a.response)
	case a.httpStatus != 0:
		return fmt.Sprintf("%s (HTTP %d)", a.refusal, a.httpStatus)
	}
	return a.refusal
}

var filler = regexp.MustCompile("x{20,}")

func show(message any) string {
	return filler.ReplaceAllStringFunc(fmt.Sprintf("{%v}", message), func(run string) string {
		return fmt.Sprintf("<%d bytes>", len(run))
	})
}

// A server is the client's side of Ringfence or etcd.
type server struct {
	name, address string
	grpc          *grpc.ClientConn
	http          *http.Client
}

func (s *server) connect() {
	if s.grpc != nil {
		check(s.grpc.Close())
		s.http.CloseIdleConnections()
	}
	s.http = &http.Client{Transport: &http.Transport{IdleConnTimeout: time.Second}}
	s.grpc = must(grpc.NewClient("passthrough:"+s.address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)),
		// A fixed window saves a ping for each call.
		grpc.WithStaticStreamWindowSize(1<<20),
		grpc.WithStaticConnWindowSize(1<<20)))
}

func (s *server) call(ctx context.Context, via transport, request proto.Message) answer {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	result := answer{response: emptyResponse(request)}
	var err error
	switch via {
	case overGRPC:
		err = s.grpc.Invoke(ctx, "/"+routes[callName(request)].method, request, result.response)
	case asStream:
		err = s.readStream(ctx, request.(*pb.RangeRequest), result.response)
	default:
		result.httpStatus, err = s.post(ctx, via, request, result.response)
	}
	if err != nil {
		result.response = nil
		result.refusal = fmt.Sprintf("%v: %s", status.Code(err), status.Convert(err).Message())
	}
	return result
}

// do makes a call that must succeed, and that isn't compared.
func (s *server) do(request proto.Message) proto.Message {
	result := s.call(context.Background(), overGRPC, request)
	if result.response == nil {
		panic(&disagreement{s.name + " refuses " + callName(request), result.refusal})
	}
	return result.response
}

func (s *server) readStream(ctx context.Context, r *pb.RangeRequest, whole proto.Message) error {
	parts, err := pb.NewKVClient(s.grpc).RangeStream(ctx, r)
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = parts.Recv(); err == nil {
			proto.Merge(whole, part.RangeResponse)
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

var etcdJSON = protojson.MarshalOptions{UseProtoNames: true}

func (s *server) post(ctx context.Context, via transport, in, out proto.Message) (int, error) {
	url := "http://" + s.address + string(via) + routes[callName(in)].path
	sent := bytes.NewReader(must(etcdJSON.Marshal(in)))
	reply, err := s.http.Do(must(http.NewRequestWithContext(ctx, http.MethodPost, url, sent)))
	if err != nil {
		return 0, err
	}
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	switch {
	case err != nil:
	case reply.StatusCode != http.StatusOK:
		err = decodeRefusal(body)
	case callName(in) == "LeaseKeepAlive":
		err = decodeStreamed(body, out)
	default:
		err = decode(body, out)
	}
	return reply.StatusCode, err
}

func decodeRefusal(body []byte) error {
	var refusal struct {
		Code    codes.Code
		Message string
	}
	if json.Unmarshal(body, &refusal) != nil || refusal.Code == codes.OK {
		return fmt.Errorf("%.40s", body)
	}
	return status.Error(refusal.Code, refusal.Message)
}

func decodeStreamed(body []byte, response proto.Message) error {
	var envelope struct{ Result json.RawMessage }
	if json.Unmarshal(body, &envelope) != nil || envelope.Result == nil {
		return fmt.Errorf("%d bytes aren't one JSON message with a result: %.80s", len(body), body)
	}
	return decode(envelope.Result, response)
}

// decode accepts only etcd's spelling. Protobuf's parser takes others too, but clients don't.
func decode(body []byte, response proto.Message) error {
	if err := protojson.Unmarshal(body, response); err != nil {
		return err
	}
	var got, usual any
	check(json.Unmarshal(body, &got))
	check(json.Unmarshal(must(etcdJSON.Marshal(response)), &usual))
	if !reflect.DeepEqual(got, usual) {
		return fmt.Errorf("unusual JSON: %.500s", body)
	}
	return nil
}

func until(what string, probe func() bool) {
	begun := time.Now()
	for !probe() {
		if time.Since(begun) > patience {
			panic(&disagreement{kind: "waited in vain until " + what})
		}
		time.Sleep(time.Millisecond + time.Since(begun)/4)
	}
}
