package sleepclock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asleep time.Duration
		c := Of(func() time.Duration { return asleep })
		then := c.Now()
		time.Sleep(2 * time.Second)
		asleep += time.Hour
		if age := c.Now().Sub(then); age != time.Hour+2*time.Second {
			t.Errorf("it is %v old", age)
		}
	})
}

// The system is asked when the wall clock was set ahead, as by a sleep, and not each time.
func TestSystemIsAsked(t *testing.T) {
	asked := 0
	c := &Clock{base: time.Now(), system: func() time.Duration { asked++; return time.Duration(asked) * time.Minute }}
	for range 100 {
		if got := c.Slept(); got != time.Minute {
			t.Fatalf("slept %v, asked %d times", got, asked)
		}
	}
	c.base = c.base.Add(time.Nanosecond) // keeps its two readings
	wall := c.base.Round(0).Add(-time.Hour)
	c.drift.Store(int64(c.base.Round(0).Sub(wall))) // as if the wall clock had gone an hour further since
	if got := c.Slept(); got != 2*time.Minute {
		t.Errorf("behind a sleep: slept %v, asked %d times", got, asked)
	}
}

func TestSystem(t *testing.T) {
	c := System()
	first := c.Slept()
	if second := c.Slept(); first < 0 || second != first {
		t.Errorf("slept %v, then %v", first, second)
	}
}

func BenchmarkSlept(b *testing.B) {
	c := System()
	for b.Loop() {
		c.Slept()
	}
}
