package sleepclock

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestNowIncludesTimeAsleep(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var asleep time.Duration
		c := Of(func() time.Duration { return asleep })
		then := c.Now()
		time.Sleep(2 * time.Second)
		asleep += time.Hour
		if age := c.Now().Sub(then); age != time.Hour+2*time.Second {
			t.Errorf("elapsed time = %v, want 1h0m2s", age)
		}
	})
}

// A forward jump of the wall clock indicates a suspension. Otherwise the cached value is used.
func TestSleptQueriesSystemOnlyAfterWallClockJump(t *testing.T) {
	queries := 0
	c := &Clock{base: time.Now(),
		system: func() time.Duration { queries++; return time.Duration(queries) * time.Minute }}
	for range 100 {
		if got := c.Slept(); got != time.Minute {
			t.Fatalf("Slept() = %v after %d queries, want 1m after one", got, queries)
		}
	}
	c.base = c.base.Add(time.Nanosecond) // preserves the wall and monotonic readings
	wall := c.base.Round(0).Add(-time.Hour)
	c.drift.Store(int64(c.base.Round(0).Sub(wall))) // simulate a wall clock jump of one hour
	if got := c.Slept(); got != 2*time.Minute {
		t.Errorf("Slept() after a jump = %v after %d queries, want 2m after two", got, queries)
	}
}

func TestSystemClockReportsStableSleepTime(t *testing.T) {
	c := System()
	first := c.Slept()
	if second := c.Slept(); first < 0 || second != first {
		t.Errorf("Slept() = %v and then %v, want the same non-negative value", first, second)
	}
}

func BenchmarkSlept(b *testing.B) {
	c := System()
	for b.Loop() {
		c.Slept()
	}
}
