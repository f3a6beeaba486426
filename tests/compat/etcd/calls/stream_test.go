package calls

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The watch id of a response that belongs to no single watch.
const noWatch = -1

// A stream carries watches from one server.
type stream struct {
	name  string
	send  func(*pb.WatchRequest) error
	close func()
	// incoming closes after failure is set.
	incoming chan *pb.WatchResponse
	failure  error
	created  *pb.WatchResponse
	// open has each watch's responses, merged: a server may batch events as it likes.
	open     map[int64]*pb.WatchResponse
	progress int64
}

func newStream(name string, end func(), receive func() (*pb.WatchResponse, error)) *stream {
	s := &stream{name: name, open: map[int64]*pb.WatchResponse{}}
	s.incoming = make(chan *pb.WatchResponse, 1024)
	s.close = func() {
		end()
		for range s.incoming {
		}
	}
	go func() {
		defer close(s.incoming)
		for {
			var response *pb.WatchResponse
			if response, s.failure = receive(); s.failure != nil {
				return
			}
			s.incoming <- response
		}
	}()
	return s
}

func (s *server) grpcStream() *stream {
	ctx, cancel := context.WithCancel(context.Background())
	client := must(pb.NewWatchClient(s.grpc).Watch(ctx))
	opened := newStream(s.name+"'s gRPC watch", cancel, client.Recv)
	opened.send = client.Send
	return opened
}

// jsonStream takes one request. Like etcd3gw, it reads each HTTP chunk as one message.
func (s *server) jsonStream() *stream {
	socket := must(net.Dial("tcp", s.address))
	reader := bufio.NewReader(socket)
	var head *http.Response
	receive := func() (response *pb.WatchResponse, err error) {
		if head == nil {
			head, err = http.ReadResponse(reader, nil)
		}
		var chunk []byte
		for err == nil && len(chunk) == 0 {
			chunk, err = readChunk(reader)
		}
		if err != nil {
			return nil, err
		}
		response = &pb.WatchResponse{}
		return response, decodeStreamed(chunk, response)
	}
	opened := newStream(s.name+"'s JSON watch", func() { socket.Close() }, receive)
	opened.send = func(r *pb.WatchRequest) error {
		body := bytes.NewReader(must(etcdJSON.Marshal(r)))
		url := "http://" + s.address + "/v3/watch"
		return must(http.NewRequest(http.MethodPost, url, body)).Write(socket)
	}
	return opened
}

func readChunk(reader *bufio.Reader) ([]byte, error) {
	var size int
	if _, err := fmt.Fscanf(reader, "%x\n", &size); err != nil {
		return nil, err
	}
	if size == 0 {
		return nil, io.EOF
	}
	chunk := make([]byte, size+len("\r\n"))
	_, err := io.ReadFull(reader, chunk)
	return bytes.TrimSpace(chunk), err
}

// receive reads responses until done holds, and reports whether that happened in time.
func (s *stream) receive(limit time.Duration, done func() bool) bool {
	timeout := time.After(limit)
	for !done() {
		select {
		case response, ok := <-s.incoming:
			if !ok {
				panic(&disagreement{s.name + " breaks", s.failure.Error()})
			}
			s.record(response)
		case <-timeout:
			return false
		}
	}
	return true
}

func (s *stream) await(what string, done func() bool) {
	if !s.receive(patience, done) {
		panic(&disagreement{kind: s.name + " never gets " + what})
	}
}

func (s *stream) record(r *pb.WatchResponse) {
	switch merged := s.open[r.WatchId]; {
	case r.Created:
		s.created = r
	case r.WatchId == noWatch:
		s.progress = r.Header.Revision
	case merged == nil:
		panic(&disagreement{s.name + " gets a response for no open watch", show(r)})
	default:
		merged.Events = append(merged.Events, r.Events...)
		merged.Canceled = r.Canceled
		merged.CancelReason = r.CancelReason
		merged.CompactRevision = r.CompactRevision
		if r.Canceled {
			delete(s.open, r.WatchId)
		}
	}
}

// create returns the server's answer, and the message that will collect the watch's responses.
func (s *stream) create(r *pb.WatchCreateRequest) (answer, *pb.WatchResponse) {
	s.created = nil
	check(s.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}))
	s.await("created", func() bool { return s.created != nil })
	merged := &pb.WatchResponse{WatchId: s.created.WatchId, Canceled: s.created.Canceled}
	if !merged.Canceled {
		s.open[merged.WatchId] = merged
	}
	return answer{response: s.created}, merged
}

func (s *stream) cancel(id int64) {
	r := &pb.WatchCancelRequest{WatchId: id}
	check(s.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: r}}))
	s.await("canceled", func() bool { return s.open[id] == nil })
}

// catchUp receives all events up to the revision.
func (s *stream) catchUp(revision int64) {
	done := func() bool { return len(s.open) == 0 || s.progress >= revision }
	// etcd ignores the request while a watch is behind.
	until(s.name+" reports its progress", func() bool {
		if !done() {
			check(s.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{}}))
		}
		return s.receive(20*time.Millisecond, done)
	})
}
