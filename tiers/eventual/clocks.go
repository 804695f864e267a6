package eventual

import (
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
)

const (
	// maxAhead is how far ahead of local time another member's clock may be and still advance this
	// member's hybrid logical clock. A record from further ahead is still merged, but affects the
	// timestamps of later writes only on its own path.
	maxAhead = time.Minute
	// warnEvery is the minimum interval between clock skew warnings about the same member.
	warnEvery = time.Hour
)

// millisToClock converts Unix milliseconds to a hybrid logical clock value. The low 16 bits order
// the writes within one millisecond.
func millisToClock(millis int64) uint64 { return uint64(millis) << 16 }

// clocks provides the local time values that a member uses to stamp and merge records.
type clocks struct {
	clock   func() time.Time     // Config.Clock; if nil, time.Now is used
	started time.Time            // start time on the process's monotonic clock
	first   time.Time            // wall-clock time at the start
	warned  map[string]time.Time // time of the last skew warning, by member; guarded by view.mu
}

func newClocks(started time.Time, clock func() time.Time) *clocks {
	c := &clocks{clock: clock, started: started, warned: make(map[string]time.Time)}
	c.first = c.wall(started)
	return c
}

// wall returns the current wall-clock time: Config.Clock's if it is set, and now otherwise.
func (c *clocks) wall(now time.Time) time.Time {
	if c == nil || c.clock == nil {
		return now
	}
	return c.clock()
}

// at returns the current time as a hybrid clock value, for measuring the age of tombstones. It is
// derived from the monotonic clock, so it does not jump when the system clock is changed.
func (c *clocks) at() uint64 {
	return millisToClock(c.first.Add(time.Since(c.started)).UnixMilli())
}

// limit returns the highest remote clock value that may advance this member's hybrid clock.
func (c *clocks) limit() uint64 {
	return millisToClock(c.wall(time.Now()).Add(maxAhead).UnixMilli())
}

// warnIfClockAhead logs a clock skew warning if the timestamp of r exceeds the given limit. The
// caller must hold view.mu.
func (t *Tier) warnIfClockAhead(r *crdt.Record, limit uint64) {
	if r.Clock <= limit || r.Origin.Name == t.cfg.Name {
		return
	}
	now := time.Now()
	if last, ok := t.clocks.warned[r.Origin.Name]; ok && now.Sub(last) < warnEvery {
		return
	}
	t.clocks.warned[r.Origin.Name] = now
	t.log.Warn("a member's clock is ahead, so its writes override other members' writes to the same path; correct its clock", "member", r.Origin.Name,
		"ahead", time.Duration(r.Clock>>16)*time.Millisecond-time.Duration(t.clocks.wall(now).UnixMilli())*time.Millisecond)
}
