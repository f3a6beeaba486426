package calls

import (
	"flag"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A member is Ringfence's process. etcd never restarts, so a restart must change no answer.
type member struct {
	*server
	process *exec.Cmd
}

func (m *member) start() {
	m.process = exec.Command(flag.Arg(0), flag.Args()[1:]...)
	m.process.Stderr = os.Stderr
	// The member stops when this pipe closes, so it can't outlive the test.
	must(m.process.StdinPipe())
	check(m.process.Start())
	m.connect()
	until("the member serves", func() bool { return m.get("http://"+m.address+"/v1/locks/any") != nil })
}

func (m *member) stop(signal os.Signal) {
	check(m.process.Process.Signal(signal))
	// A killed process has no exit code to check.
	if err := m.process.Wait(); signal != os.Kill {
		check(err)
	}
}

func (m *member) kill() { m.stop(os.Kill) }

// snapshot returns once a snapshot covers all calls so far.
func (m *member) snapshot() {
	applied := m.metric("ringfence_raft_applied_index")
	// This branch never runs, but it fills the log up to `snapshot_bytes`.
	unused := putOp(&pb.PutRequest{Key: keys[0], Value: filled(1 << 19)})
	polls := 0
	until("the member writes a snapshot", func() bool {
		if polls++; polls <= 2 || polls > 25 {
			m.do(&pb.TxnRequest{Failure: []*pb.RequestOp{unused}})
		}
		return m.metric("ringfence_raft_snapshot_index") >= applied
	})
}

func (m *member) metric(name string) float64 {
	page := m.get("http://" + *metricsAddress + "/metrics")
	line := regexp.MustCompile(`(?m)^` + name + ` (\S+)`).FindSubmatch(page)
	return must(strconv.ParseFloat(string(line[1]), 64))
}

// get returns nil unless the member serves the page.
func (m *member) get(url string) []byte {
	client := http.Client{Transport: m.http.Transport, Timeout: patience}
	reply, err := client.Get(url)
	if err != nil {
		return nil
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return nil
	}
	return must(io.ReadAll(reply.Body))
}
