package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// shell starts a process for each operation, as a script does.
type shell struct {
	program, endpoints              string
	putWords, lockWords, watchWords []string
	overHTTP                        client
}

func newShell(system, program string, endpoints []string) client {
	s := &shell{program: program, endpoints: "--endpoints=" + strings.Join(endpoints, ",")}
	s.overHTTP = connect(system+"-http", endpoints)
	if system == "ringfence" {
		s.putWords = []string{"kv", "put"}
		s.lockWords = []string{"lock", "run"}
		s.watchWords = []string{"watch"}
	} else {
		s.putWords = []string{"put"}
		s.lockWords = []string{"lock"}
		s.watchWords = []string{"watch", "--prefix"}
	}
	return s
}

func (s *shell) start(words []string, arguments ...string) (*exec.Cmd, *bufio.Scanner) {
	command := exec.Command(s.program, slices.Concat([]string{s.endpoints}, words, arguments)...)
	command.Stderr = os.Stderr
	lines := bufio.NewScanner(must(command.StdoutPipe()))
	check(command.Start())
	return command, lines
}

func (s *shell) put(key, value string) {
	command, _ := s.start(s.putWords, key, value)
	check(command.Wait())
}

// lock runs cat under the lock, until the release closes its pipe. The pipe goes by its name,
// because etcdctl gives its command no standard input.
func (s *shell) lock(_ int, name string) func() {
	reader, writer, err := os.Pipe()
	check(err)
	must(writer.WriteString("held\n"))
	pipe := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), reader.Fd())
	command, lines := s.start(s.lockWords, name, "--", "cat", pipe)
	if !lines.Scan() {
		log.Fatal("the command didn't run: ", command.Wait())
	}
	return func() {
		check(writer.Close())
		check(command.Wait())
		check(reader.Close())
	}
}

func (s *shell) watch(prefix string, goesOn func(string) bool) {
	command, lines := s.start(s.watchWords, prefix)
	defer command.Wait()
	defer command.Process.Kill()
	for lines.Scan() {
		// Both programs end a line with the value.
		if line := lines.Text(); len(line) >= valueBytes && !goesOn(line[len(line)-valueBytes:]) {
			return
		}
	}
	log.Fatal("the watch has ended")
}
