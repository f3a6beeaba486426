package ringfence

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// A Period says how often a job of [Client.Once] recurs.
type Period string

// The periods follow the calendar. A week begins on Monday.
const (
	PerMinute Period = "minute"
	PerHour   Period = "hour"
	PerDay    Period = "day"
	PerWeek   Period = "week"
	PerMonth  Period = "month"
)

// WithPeriod makes [Client.Once] run a job once in each period. Each call appends the present period
// to the name, as in "backup/2027-03-01". The cluster remembers such a run for three periods, and
// for at least 7 days.
func WithPeriod(period Period) LockOption { return func(c *claim) { c.period = &period } }

// WithZone sets the time zone of [WithPeriod], which is the local one by default. All callers of a
// job need their scheduler's zone.
func WithZone(zone *time.Location) LockOption { return func(c *claim) { c.zone = &zone } }

// applyPeriod turns a job's claim into that of its run at this time.
func (c *claim) applyPeriod(now time.Time) error {
	switch {
	case c.period == nil && c.zone == nil:
		return nil
	case c.period == nil:
		return invalid("a zone needs a period")
	case c.name == "":
		return invalid("the job's name is empty")
	case c.zone == nil && isLocalZoneUnknown():
		return invalid("TZ=%q is no known time zone; use a name such as Europe/Berlin or UTC, "+
			"and import time/tzdata if this machine has no zones", os.Getenv("TZ"))
	case c.zone == nil:
		now = now.Local()
	case *c.zone == nil:
		return invalid("the zone is nil")
	default:
		now = now.In(*c.zone)
	}
	var suffix string
	days := 7
	switch *c.period {
	case PerMinute:
		suffix = formatClock(now, "2006-01-02T15:04")
	case PerHour:
		suffix = formatClock(now, "2006-01-02T15")
	case PerDay:
		suffix = now.Format(time.DateOnly)
	case PerWeek:
		year, week := now.ISOWeek()
		suffix, days = fmt.Sprintf("%04d-W%02d", year, week), 21
	case PerMonth:
		suffix, days = now.Format("2006-01"), 93
	default:
		return invalid("%q is no period; use minute, hour, day, week or month", *c.period)
	}
	c.name += "/" + suffix
	if c.keep == nil {
		c.keep = new(time.Duration(days) * 24 * time.Hour)
	}
	c.period, c.zone = nil, nil
	return nil
}

// formatClock adds the offset while the clocks repeat a time, so that both passes have a run.
func formatClock(now time.Time, layout string) string {
	if change, _ := now.ZoneBounds(); !change.IsZero() {
		_, before := change.Add(-time.Second).Zone()
		_, after := now.Zone()
		if now.Sub(change) < time.Duration(before-after)*time.Second {
			layout += "-0700"
		}
	}
	return now.Format(layout)
}

// isLocalZoneUnknown reports whether Go has silently taken UTC for a zone that it can't load. This
// caller would then disagree with the others about the period.
func isLocalZoneUnknown() bool {
	// Many images name /etc/localtime, also those that lack the file.
	namesOfUTC := []string{"", "UTC", "UTC0", "Etc/UTC", "GMT", "GMT0", "/etc/localtime"}
	wanted := strings.TrimPrefix(os.Getenv("TZ"), ":")
	return time.Local != time.UTC && time.Local.String() == "UTC" && !slices.Contains(namesOfUTC, wanted)
}
