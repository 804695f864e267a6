package sleepclock

import (
	"testing"
	"time"
)

func TestAgeIsNeverUnderstatedAfterClockChange(t *testing.T) {
	const hour = int64(time.Hour)
	for _, tt := range []struct {
		then, now Moment
		want      time.Duration
	}{
		{Moment{Wall: 10}, Moment{Wall: 10 + hour}, time.Hour},
		{Moment{Wall: hour}, Moment{Wall: 10}, UnknownAge}, // set back across a reboot
		{Moment{Wall: hour, Boot: "a", Up: 5 * hour}, Moment{Wall: 10, Boot: "b", Up: 6 * hour},
			UnknownAge},
		{Moment{Wall: hour, Boot: "a", Up: 5 * hour}, Moment{Wall: 10, Boot: "a", Up: 6 * hour},
			time.Hour},
		{Moment{Wall: 1, Boot: "a", Up: 5 * hour}, Moment{Wall: 9 * hour, Boot: "a", Up: 6 * hour},
			time.Duration(9*hour - 1)},
	} {
		if got := tt.now.Since(tt.then); got != tt.want {
			t.Errorf("from %+v to %+v: %v, want %v", tt.then, tt.now, got, tt.want)
		}
	}
	now := Now(time.Now())
	if now.Wall == 0 || now.Since(now.Before(time.Hour)) != time.Hour {
		t.Errorf("Now() = %+v, want a wall time and a working Before and Since round trip", now)
	}
}
