package gcpacer

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestPercentFor(t *testing.T) {
	for _, row := range []struct {
		live         uint64
		data         int64
		starts, runs int
	}{
		{4 << 20, 0, 4800, 1000}, {24 << 20, 1 << 20, 800, 400}, {96 << 20, 0, 200, 100},
		{192 << 20, 0, 100, 50}, {4 << 30, 1 << 40, 100, 40},
		{4 << 20, 150 << 20, 7500, 1000}, {4 << 20, 1 << 40, 12800, 1000},
	} {
		t.Run("", func(t *testing.T) {
			t.Setenv("GOGC", "100")
			c := Start(row.data)
			starts := c.percentFor(row.live)
			c.Started()
			if runs := c.percentFor(row.live); starts != row.starts || runs != row.runs {
				t.Errorf("%d MiB live, %d on the disk: GOGC %d and %d, want %d and %d",
					row.live>>20, row.data>>20, starts, runs, row.starts, row.runs)
			}
		})
	}
}

var held []byte // keeps TestPace's memory alive

// The pace follows what lives, and what was set before comes back.
func TestPace(t *testing.T) {
	t.Setenv("GOGC", "")
	before := debug.SetGCPercent(100)
	defer debug.SetGCPercent(before)
	c := Start(0)
	held = make([]byte, 300<<20)
	c.Started()
	now := func() int {
		p := debug.SetGCPercent(100)
		debug.SetGCPercent(p)
		return p
	}
	for range 10000 {
		runtime.GC() // cleanups run beside it
		runtime.Gosched()
		if now() == 40 {
			break
		}
	}
	if p := now(); p != 40 {
		t.Errorf("GOGC is %d with 300 MiB alive", p)
	}
	held = nil
	c.Stop()
	if p := now(); p != 100 {
		t.Errorf("GOGC is %d in the end", p)
	}
}
