package freespace

import (
	"math"
	"syscall"
	"testing"
)

func TestOnlyCountedInodesCanRunOut(t *testing.T) {
	for name, c := range map[string]struct {
		total, free uint64
		want        bool
	}{
		"many free":              {1000, 500, false},
		"none free":              {1000, 0, true},
		"too few for a snapshot": {1000, 2, true},
		"no counts":              {0, 0, false},
		"unknown total":          {math.MaxUint64, 0, false},
		"unknown number of free": {1000, math.MaxUint64, false},
	} {
		if got := lacksInodes(&syscall.Statfs_t{Files: c.total, Ffree: c.free}); got != c.want {
			t.Errorf("%s: lacksInodes() = %v, want %v", name, got, c.want)
		}
	}
}
