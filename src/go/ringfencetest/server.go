// Package ringfencetest starts a real Ringfence server for a test, and causes faults on demand.
package ringfencetest

import (
	"bufio"
	"bytes"
	"cmp"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"ringfence"
	pb "ringfence/ringfencepb"
)

// A Server is one member on a free port, with empty data. Use it from the test's goroutine.
type Server struct {
	t                   testing.TB
	endpoint, directory string
	process             *exec.Cmd
}

// Start runs the program in RINGFENCED, or else ringfenced on PATH, until the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	s := &Server{t: t, endpoint: "127.0.0.1:0", directory: t.TempDir()}
	t.Cleanup(s.kill)
	s.start()
	return s
}

// Endpoint returns the server's host:port. It stays the same after an outage.
func (s *Server) Endpoint() string { return s.endpoint }

// Client returns a new client of this server, which closes when the test ends.
func (s *Server) Client(options ...ringfence.Option) *ringfence.Client {
	s.t.Helper()
	client, err := ringfence.New(append([]ringfence.Option{
		ringfence.WithoutEnvironment(), ringfence.WithEndpoints(s.endpoint), ringfence.WithTimeout(time.Minute),
	}, options...)...)
	s.require(err)
	s.t.Cleanup(func() { client.Close() })
	return client
}

// Lose takes a lock or a leadership from its holders, as an operator can. They notice soon after.
func (s *Server) Lose(name string) {
	s.t.Helper()
	client := s.Client()
	defer client.Close()
	locks := pb.NewLockClient(client.Conn())
	queue, err := locks.Describe(s.t.Context(), &pb.LockDescribeRequest{Name: []byte(name)})
	s.require(err)
	if len(queue.Owners) == 0 {
		s.t.Fatalf("nobody holds the lock %q; wait until the code under test has taken it", name)
	}
	for _, owner := range queue.Owners {
		_, err := locks.ForceRelease(s.t.Context(), &pb.LockForceReleaseRequest{Name: owner.Name, Token: owner.Token})
		s.require(err)
	}
}

// Outage kills the server, runs during, and restarts the server with its data.
func (s *Server) Outage(during func()) {
	s.t.Helper()
	s.kill()
	defer s.start()
	during()
}

func (s *Server) start() {
	s.t.Helper()
	program := cmp.Or(os.Getenv("RINGFENCED"), "ringfenced")
	process := exec.Command(program, "--dev", "--stop-with-stdin", "--founding-wait-ms=0",
		"--disk-reserve-bytes=1048576", "--client-listen", s.endpoint, "--data-dir", s.directory)
	// The developer's own settings must not reach the server.
	process.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "RINGFENCE_") })
	var log bytes.Buffer
	process.Stderr = &log
	// If the test dies, this pipe closes, which stops the server.
	_, err := process.StdinPipe()
	s.require(err)
	output, err := process.StdoutPipe()
	s.require(err)
	if err := process.Start(); err != nil {
		s.t.Fatalf("%v. Put ringfenced on PATH, or set RINGFENCED to its path", err)
	}
	s.process = process
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if rest, isReady := strings.CutPrefix(lines.Text(), "ringfenced is ready on "); isReady {
			s.endpoint, _, _ = strings.Cut(rest, " ")
			return
		}
	}
	s.kill()
	s.t.Fatalf("%s didn't start. It said:\n%s", program, &log)
}

func (s *Server) kill() {
	if s.process != nil {
		s.process.Process.Kill()
		s.process.Wait()
		s.process = nil
	}
}

func (s *Server) require(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
