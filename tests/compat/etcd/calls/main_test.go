// Package calls sends the same random calls to Ringfence and to etcd, and compares the answers.
// ../run starts it.
//
// steps and requests draw a sequence. pair, locks and watches run it on both servers. exchange
// compares two answers, and differences lists where they may disagree. server and stream talk to
// one server, and member restarts ours.
package calls

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

var (
	ourAddress     = flag.String("ringfence", "", "the address of the member that the arguments start")
	etcdAddress    = flag.String("etcd", "", "the address of a running etcd")
	metricsAddress = flag.String("metrics", "", "the address of the member's metrics")
	manual         = flag.String("manual", "", "the page with the table of differences")
	firstSeed      = flag.Uint64("seed", 1, "the first sequence's seed; the next ones count up")
	callsMin       = flag.Int("calls", 1, "begin sequences until this many calls are compared")
	faultsMax      = flag.Int("faults", 1, "stop after this many kinds of disagreement")
)

// A disagreement ends a sequence, as a panic. Shrinking preserves its kind.
type disagreement struct{ kind, details string }

func disagree(kind string, ours, etcds any) {
	panic(&disagreement{kind, fmt.Sprintf("Ringfence: %.2000v\netcd:      %.2000v", ours, etcds)})
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A search runs one seed's sequence, and the simpler ones that rapid tries if it fails.
type search struct {
	pair     *pair
	kind     string
	shortest []step
	report   string
}

func (s *search) try(t *rapid.T) {
	steps := sequences.Draw(t, "steps")
	// Most of rapid's attempts garble the later steps, and real servers are too slow to try those.
	if s.kind != "" && !isPartOf(steps, s.shortest) {
		return
	}
	found := s.pair.run(steps)
	if found == nil || slices.Contains(s.pair.reported, found.kind) {
		return
	}
	if s.kind == "" || s.kind == found.kind {
		s.kind = found.kind
		s.shortest = steps
		s.report = s.pair.transcript() + found.details
		t.Fatal(found.kind)
	}
}

func isPartOf(part, whole []step) bool {
	for _, one := range whole {
		if len(part) > 0 && part[0].kind == one.kind {
			part = part[1:]
		}
	}
	return len(part) == 0
}

// quiet drops rapid's dump of what it drew, which the transcript shows better.
type quiet struct{ *testing.T }

func (quiet) Logf(string, ...any) {}

func TestBothAnswerAlike(t *testing.T) {
	checkManual(t)
	p := newPair()
	defer p.member.kill()
	check(flag.Set("rapid.checks", "1"))
	check(flag.Set("rapid.nofailfile", "true"))
	for seed := *firstSeed; p.counts["calls"] < *callsMin && len(p.reported) < *faultsMax; seed++ {
		check(flag.Set("rapid.seed", fmt.Sprint(seed)))
		s := search{pair: p}
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { rapid.Check(quiet{t}, s.try) }) {
			p.reported = append(p.reported, s.kind)
			fmt.Printf("Disagreement: %s\nRepeat it with: calls --seed %d --calls 1\n", s.kind, seed)
			fmt.Printf("    %s\n\n", strings.ReplaceAll(s.report, "\n", "\n    "))
		}
	}
	fmt.Printf("counts %s\n", must(json.Marshal(p.counts)))
}
