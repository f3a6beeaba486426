package ringfence_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"ringfence"
	pb "ringfence/ringfencepb"
	"ringfence/ringfencetest"
)

const day = 24 * time.Hour

// sharedTable returns the rows of a table that the tests of all languages read.
func sharedTable(t *testing.T, name string) (rows [][]string) {
	for line := range strings.Lines(string(must(os.ReadFile("../../tests/data/jobs/" + name)))) {
		if !strings.HasPrefix(line, "#") {
			rows = append(rows, strings.Split(strings.TrimSpace(line), "\t"))
		}
	}
	equal(t, len(rows) > 1, true)
	return rows
}

func TestRunsHaveTheNamesAndLifetimesOfTheSharedTable(t *testing.T) {
	for _, row := range sharedTable(t, "periods.tsv") {
		now, zone := must(time.Parse(time.RFC3339, row[0])), must(time.LoadLocation(row[1]))
		name, keep, err := ringfence.RunAt(now, "job", ringfence.WithPeriod(ringfence.Period(row[2])), ringfence.WithZone(zone))
		is(t, err, nil)
		equal(t, name, "job/"+row[3])
		equal(t, keep, time.Duration(must(strconv.Atoi(row[4])))*day)
	}
}

func TestOnlyAPeriodOrAKeepTimeEndsTheMemoryOfARun(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	remembered := func(job string, options ...ringfence.LockOption) (name string, keep time.Duration) {
		equal(t, must(client.Once(ctx, job, func(_ context.Context, lock *ringfence.Lock) error {
			name = lock.Name()
			return nil
		}, append(options, long)...)), true)
		equal(t, must(client.Once(ctx, name, succeed, long)), false)
		mark := must(pb.NewKvClient(client.Conn()).Range(ctx, &pb.RangeRequest{Key: []byte(name + "~once")})).Kvs[0]
		if mark.SessionId != 0 {
			keeper := must(pb.NewSessionClient(client.Conn()).Describe(ctx, &pb.SessionDescribeRequest{SessionId: mark.SessionId}))
			keep = time.Duration(keeper.Session.TtlMs) * time.Millisecond
		}
		return name, keep
	}
	monthly := ringfence.WithPeriod(ringfence.PerMonth)
	before := time.Now().Format("report/2006-01")
	name, keep := remembered("report", monthly)
	equal(t, name == before || name == time.Now().Format("report/2006-01"), true)
	equal(t, keep, 93*day)
	_, keep = remembered("short", ringfence.WithKeep(time.Hour), monthly)
	equal(t, keep, time.Hour)

	for tenant := 1000; tenant < 2000; tenant += 100 {
		var puts []*pb.TxnOp
		for number := range 100 {
			key := fmt.Appendf(nil, "migrate/2027/%d~once", tenant+number)
			puts = append(puts, &pb.TxnOp{Op: &pb.TxnOp_Put{Put: &pb.PutRequest{Key: key, Value: []byte("done")}}})
		}
		must(pb.NewKvClient(client.Conn()).Txn(ctx, &pb.TxnRequest{Then: puts}))
	}
	_, keep = remembered("migrate/2027/last")
	equal(t, keep, 0)
}

func TestABadPeriodOrZoneIsNamed(t *testing.T) {
	ctx, client := t.Context(), ringfencetest.Start(t).Client()
	daily := ringfence.WithPeriod(ringfence.PerDay)
	is(t, errorOf(client.Once(ctx, "job", succeed, ringfence.WithPeriod("daily"))), ringfence.ErrInvalid, `"daily" is no period`)
	is(t, errorOf(client.Once(ctx, "job", succeed, ringfence.WithZone(time.UTC))), ringfence.ErrInvalid, "a zone needs a period")
	is(t, errorOf(client.Once(ctx, "job", succeed, daily, ringfence.WithZone(nil))), ringfence.ErrInvalid, "zone is nil")
	is(t, errorOf(client.Once(ctx, "", succeed, daily)), ringfence.ErrInvalid, "name")
	is(t, errorOf(client.Lock(ctx, "job", daily)), ringfence.ErrInvalid, "only Once")
}

// Go reads TZ only once, so this test runs itself in other processes.
func TestTheLocalZoneComesFromTZ(t *testing.T) {
	if os.Getenv("PRINT_RUN") != "" {
		fmt.Println(ringfence.RunAt(time.Date(2027, 3, 1, 23, 0, 0, 0, time.UTC), "job", ringfence.WithPeriod(ringfence.PerDay)))
		return
	}
	for zone, wanted := range map[string]string{
		"Europe/Berlin": "job/2027-03-02",
		"UTC0":          "job/2027-03-01",
		"Europe/Berln":  `"Europe/Berln" is no known time zone`,
	} {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "PRINT_RUN=yes", "TZ="+zone)
		if printed := string(must(child.Output())); !strings.Contains(printed, wanted) {
			t.Errorf("with TZ=%s: got %s, want %s", zone, printed, wanted)
		}
	}
}
