package sleepclock

import "time"

// Moment is a timestamp that remains comparable across process restarts. Its encoding is stored.
type Moment struct {
	_msgpack struct{} `msgpack:",as_array"`
	Wall     int64    // wall-clock time, in Unix nanoseconds; may jump if the clock is set
	Boot     string   // ID of the machine's current boot; empty if unknown
	Up       int64    // nanoseconds since boot, including system sleep
}

// Now returns the current moment, given the time of the wall clock.
func Now(wall time.Time) Moment {
	boot, up := Boot()
	return Moment{Wall: wall.UnixNano(), Boot: boot, Up: int64(up)}
}

// Before returns m minus the given duration.
func (m Moment) Before(age time.Duration) Moment {
	m.Wall -= int64(age)
	m.Up -= int64(age)
	return m
}

// UnknownAge is the result of [Moment.Since] if the system clock was set back across a reboot.
const UnknownAge = 100 * 365 * 24 * time.Hour

// Since returns the time elapsed between an earlier timestamp and m. If the wall clock and the
// uptime disagree, it returns the larger value, so that staleness is not understated.
func (m Moment) Since(then Moment) time.Duration {
	age := time.Duration(m.Wall - then.Wall)
	switch {
	case m.Boot != "" && m.Boot == then.Boot:
		return max(age, time.Duration(m.Up-then.Up), 0)
	case age < 0:
		return UnknownAge
	}
	return age
}
