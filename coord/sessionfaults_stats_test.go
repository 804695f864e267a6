package coord

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// statChecker checks the Stat fields that ZooKeeper clients use to detect changes. An mzxid never
// identifies two different values, on any member. A pzxid and cversion never identify two different
// child lists on one member; the sides of a partition count child changes independently.
type statChecker struct {
	violation func(format string, args ...any)
	steady    bool // no session expires

	mu   sync.Mutex
	seen map[statKey]string // guarded by mu; the content read with each key
}

// statKey is a znode's mzxid, or the pzxid and cversion of its child list.
type statKey struct {
	path     string
	list     bool
	at       string // the member, if members may count changes differently
	zxid     tiers.Zxid
	cversion int32
}

func (s *statChecker) note(k statKey, content string) {
	s.mu.Lock()
	was, known := s.seen[k]
	s.seen[k] = content
	s.mu.Unlock()
	if known && was != content {
		s.violation("Stat reused: %+v identified %s, and now identifies %s", k, was, content)
	}
}

// data records the result of a data read.
func (s *statChecker) data(path string, v *tiers.View) {
	s.note(statKey{path: path, zxid: v.Stat.Mzxid}, fmt.Sprintf("%q of %v",
		v.Data, v.Stat.EphemeralOwner))
}

// children records the result of a child list read.
func (s *statChecker) children(at, path string, v *tiers.View) {
	if s.steady {
		at = ""
	}
	s.note(statKey{path, true, at, v.Stat.Pzxid, v.Stat.Cversion}, strings.Join(v.Children, " "))
}

// read records and returns the Stats of path and its children at n.
func (s *statChecker) read(ctx context.Context, n *Node, path string) map[string]tiers.Stat {
	stats := make(map[string]tiers.Stat)
	v, err := n.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantChildren})
	if err != nil {
		return stats
	}
	s.children(n.Name(), path, &v)
	stats[path] = v.Stat
	for _, name := range v.Children {
		below := path + "/" + name
		v, err := n.Tier().Read(ctx, tiers.Query{Path: below, Want: tiers.WantData})
		if err == nil {
			s.data(below, &v)
			stats[below] = v.Stat
		}
	}
	return stats
}

// follow polls one member and checks that its Stats never decrease, even across restarts. The
// exception is a restart during a partition: the member cannot know which sessions expired, and may
// serve older state.
func (s *statChecker) follow(ctx context.Context, m *testMember) {
	var at *Node
	last := make(map[string]tiers.Stat) // the latest Stat of each znode
	var before []map[string]tiers.Stat  // recent copies of last; a crash loses up to 1s of changes
	for ctx.Err() == nil {
		if n := m.current(); n != nil && n.DiscoveryErr() == nil {
			switch {
			case n != at && !s.steady:
				last = make(map[string]tiers.Stat)
			case n != at && len(before) > 0:
				last = maps.Clone(before[0])
			}
			at, before = n, append(before, maps.Clone(last))
			before = before[max(0, len(before)-6):]
			for path, now := range s.read(ctx, n, serviceDir) {
				if was := last[path]; regressed(was, now) {
					s.violation("Stat decreased: %s at %s has %+v after %+v",
						path, m.name, now, was)
				}
				last[path] = now
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(250 * time.Millisecond):
		}
	}
}

func regressed(was, now tiers.Stat) bool {
	return now.Czxid < was.Czxid || now.Mzxid < was.Mzxid || now.Pzxid < was.Pzxid ||
		now.Cversion < was.Cversion
}

// checkAgreement checks that all members converge on the same Stats within two seconds.
func (s *statChecker) checkAgreement(ctx context.Context, c *testCluster) {
	var differ string
	for range 20 {
		differ = ""
		first := s.read(ctx, c.members[0].current(), serviceDir)
		for _, m := range c.members[1:] {
			other := s.read(ctx, m.current(), serviceDir)
			for _, path := range slices.Sorted(maps.Keys(first)) {
				if a, b := first[path], other[path]; regressed(a, b) || regressed(b, a) {
					differ += fmt.Sprintf("%s has %+v at %s, and %+v at %s; ",
						path, a, c.members[0].name, b, m.name)
				}
			}
		}
		if differ == "" {
			return
		}
		<-time.After(100 * time.Millisecond)
	}
	s.violation("Stats differ: %s", differ)
}
