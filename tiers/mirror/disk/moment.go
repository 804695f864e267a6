package disk

import (
	"time"

	"github.com/strata-coord/strata/internal/sys/sleepclock"
)

// moment is a timestamp that remains comparable across process restarts.
type moment struct {
	_msgpack struct{} `msgpack:",as_array"`
	Wall     int64    // wall-clock time, in Unix nanoseconds; may jump if the clock is set
	Boot     string   // ID of the machine's current boot; empty if unknown
	Up       int64    // nanoseconds since boot, including system sleep
}

func currentMoment() moment {
	boot, up := sleepclock.Boot()
	return moment{Wall: time.Now().UnixNano(), Boot: boot, Up: int64(up)}
}

// before returns m minus the given duration.
func (m moment) before(age time.Duration) moment {
	m.Wall -= int64(age)
	m.Up -= int64(age)
	return m
}

// Unknown is the age reported for stored data whose real age cannot be determined, because the
// system clock was set back after it was saved.
const Unknown = 100 * 365 * 24 * time.Hour

// since returns the time elapsed between an earlier timestamp and m. If the wall clock and the
// uptime disagree, it returns the larger value, so that staleness is not understated.
func (m moment) since(then moment) time.Duration {
	age := time.Duration(m.Wall - then.Wall)
	switch {
	case m.Boot != "" && m.Boot == then.Boot:
		return max(age, time.Duration(m.Up-then.Up), 0)
	case age < 0:
		return Unknown
	}
	return age
}
