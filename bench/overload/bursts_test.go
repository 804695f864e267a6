package overload

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

func TestCheckExcusesOnlyZooKeeperHoldersOfARestartedMember(t *testing.T) {
	for _, c := range []struct {
		name   string
		isGo   bool
		status burst.Status
		want   int
	}{
		{"ZooKeeper holders of the restarted member", false, burst.Status{Lost: []int{1, 4}}, 0},
		{"ZooKeeper holders of other members", false, burst.Status{Lost: []int{0, 5}}, 2},
		{"Go holder of the restarted member", true, burst.Status{Lost: []int{1}}, 1},
		{"blocked writes", false, burst.Status{SinceWrite: time.Minute}, 1},
		{"rejected credentials", true, burst.Status{Rejections: 1}, 1},
	} {
		crash := &trial{restarted: [members]bool{1: true}}
		crash.checkGroup(&group{Role: burst.Write, Go: c.isGo, Status: c.status})
		if len(crash.violations) != c.want {
			t.Errorf("%s: violations = %v, want %d", c.name, crash.violations, c.want)
		}
	}
}
