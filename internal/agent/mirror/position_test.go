package mirror

import (
	"sync"
	"testing"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/tiers"
)

type unchangedFeed struct {
	tiers.Feed

	since, through tiers.Progress
}

func (f unchangedFeed) Unchanged() (since, through tiers.Progress) { return f.since, f.through }

func TestCacheSkipsOnlyPositionsWithoutChanges(t *testing.T) {
	zxid := func(z tiers.Zxid) tiers.Progress { return tiers.Progress{Instance: 1, Zxid: z} }
	seq := func(s tiers.Seq) tiers.Progress { return tiers.Progress{Instance: 1, MemberSeq: s} }
	other := tiers.Progress{Instance: 2, MemberSeq: 6}
	for name, x := range map[string]struct{ at, since, through, want tiers.Progress }{
		"has the last change":          {zxid(5), zxid(5), zxid(9), zxid(9)},
		"lacks the last change":        {zxid(4), zxid(5), zxid(9), zxid(4)},
		"is past the report":           {zxid(10), zxid(5), zxid(9), zxid(10)},
		"has the last eventual change": {seq(6), seq(5), seq(9), seq(9)},
		"lacks an eventual change":     {seq(4), seq(5), seq(9), seq(4)},
		"came from another member":     {other, seq(5), seq(9), other},
		"came from another tree":       {zxid(6), seq(5), seq(9), zxid(6)},
	} {
		var f tiers.Feed = unchangedFeed{since: x.since, through: x.through}
		c := &Copy{m: new(Mirror), progress: x.at}
		c.reporter.Store(&f)
		c.skipUnchanged()
		if c.progress != x.want {
			t.Errorf("position of a cache that %s = %+v, want %+v", name, c.progress, x.want)
		}
	}
}

// Only the race detector can find a missing lock here.
func TestPositionCanBeSavedWhileItAdvances(t *testing.T) {
	since, through := tiers.Progress{Instance: 1, Zxid: 5}, tiers.Progress{Instance: 1, Zxid: 9}
	var f tiers.Feed = unchangedFeed{since: since, through: through}
	c := &Copy{
		m: &Mirror{clock: sleepclock.System()}, version: 1, provenance: live, replicated: true,
		progress: since,
	}
	c.reporter.Store(&f)
	var skip sync.WaitGroup
	skip.Go(c.skipUnchanged)
	defer skip.Wait()
	p, _, ok, _ := c.stored(&disk.Cluster{Name: "cluster"})
	if !ok || p.Zxid != since.Zxid && p.Zxid != through.Zxid {
		t.Errorf("saved zxid = %v, %t; want %v or %v", p.Zxid, ok, since.Zxid, through.Zxid)
	}
}
