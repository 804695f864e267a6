package eventual

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

const electionDir = "/services/election"

func candidatePath(suffix uint64) string { return fmt.Sprintf("%s/n-%010d", electionDir, suffix) }

// withElection runs f on fake time, with three members that all have electionDir.
func withElection(t *testing.T, f func(t *testing.T, c *cluster), options ...func(*Config)) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, append(options, withMemberNumbers)...)
		c.members[0].do(t, 0, create(electionDir, tiers.Persistent))
		c.awaitEverywhere(electionDir, true)
		f(t, c)
	})
}

// awaitEverywhere waits until the existence of path is as wanted on every running member.
func (c *cluster) awaitEverywhere(path string, exists bool) {
	c.t.Helper()
	for _, m := range c.members {
		c.until(m.name+" receives the write to "+path, func() bool {
			return m.tier == nil || m.has(c.t, path) == exists
		})
	}
}

// expectCandidates creates a sequential znode for each suffix, at the member that its last digit
// names, and checks the result. Each znode reaches all members before the next is created.
func (c *cluster) expectCandidates(suffixes ...uint64) {
	c.t.Helper()
	for _, suffix := range suffixes {
		m := c.members[suffix%10-1]
		got := m.createSequential(c.t, 0, electionDir+"/n-", tiers.PersistentSequential)
		if want := candidatePath(suffix); got != want {
			c.t.Fatalf("%s created %s, want %s", m.name, got, want)
		}
		c.awaitEverywhere(got, true)
	}
}

// addSibling creates a znode with an explicit name, and waits for it to reach all members.
func (c *cluster) addSibling(name string) {
	c.t.Helper()
	c.members[0].do(c.t, 0, create(electionDir+"/"+name, tiers.Persistent))
	c.awaitEverywhere(electionDir+"/"+name, true)
}

func (c *cluster) removeCandidates(suffixes ...uint64) {
	c.t.Helper()
	for _, suffix := range suffixes {
		c.members[0].do(c.t, 0, remove(candidatePath(suffix)))
		c.awaitEverywhere(candidatePath(suffix), false)
	}
}

func TestSequenceNumberFollowsVisibleSiblings(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.expectCandidates(3, 1002, 2001, 3003, 4003, 5001, 6002)
		c.removeCandidates(3, 1002, 2001, 3003, 4003, 5001, 6002)
		c.expectCandidates(7001)
	})
}

func TestSequenceNumberFollowsSiblingsWithOtherNames(t *testing.T) {
	for name, want := range map[string]uint64{
		"0000000007":      1000, // numbered by the strong tier
		"lock-0000041999": 42_000,
		"host-1798624863": 1_798_625_000,
		"v20000005000":    6000,
		"000005000":       0,
		"x-00000o5000":    0,
		"x-+000005000":    0,
		"x-2147482999":    0, // cannot be exceeded
		"x-2147483647":    0,
		"x-4294972296":    0, // 5,000 in 32 bits
		"x-9999999999":    0,
	} {
		t.Run(name, func(t *testing.T) {
			withElection(t, func(t *testing.T, c *cluster) {
				c.members[0].importZnodes(t, Imported{Path: electionDir + "/" + name, ACL: tiers.OpenACL})
				c.awaitEverywhere(electionDir+"/"+name, true)
				c.expectCandidates(want+3, want+1002, want+2001)
			})
		})
	}
}

func TestSequenceNumberFollowsSiblingsAfterRestart(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.expectCandidates(3)
		c.stop(c.members[2])
		c.addSibling("x-0050000000")
		c.expectCandidates(50_001_002)
		c.start(c.members[2])
		c.awaitEverywhere(candidatePath(50_001_002), true)
		c.expectCandidates(50_002_003)

		// The reservation covers a value to which the counter has jumped.
		c.members[0].do(t, 0, remove(electionDir+"/x-0050000000"))
		c.removeCandidates(3, 50_001_002, 50_002_003)
		c.stop(c.members[2])
		c.start(c.members[2])
		c.expectCandidates(51_002_003, 51_003_001)
	}, withDataDirs(t))
}

func TestSequenceNumbersAreUniqueAcrossPartition(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.expectCandidates(1)
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip, c.members[2].ip})
		seen := make(map[string]bool)
		for _, m := range []*member{a, b, a, b, b, b} {
			path := m.createSequential(t, 0, electionDir+"/n-", tiers.PersistentSequential)
			if seen[path] {
				t.Errorf("%s was assigned twice", path)
			}
			seen[path] = true
		}
		c.net.Heal()
		for path := range seen {
			c.awaitEverywhere(path, true)
		}
		c.expectCandidates(5001)
	})
}

func TestSequenceCountersWrapTogether(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.expectCandidates(1, 1002)
		c.removeCandidates(1002)
		c.addSibling("x-2147479000")
		c.expectCandidates(2_147_480_002, 2_147_481_001, 2_147_482_002)
		// The first candidate still exists, and member 3 has not used its counter yet.
		c.expectCandidates(1002, 2001, 3003, 4001)
		// The remaining znodes from before the wrap cause no second one.
		c.removeCandidates(2_147_482_002)
		c.expectCandidates(5003, 6002, 7001)
	})
}

func TestSequenceCounterWrapsAtRestart(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.addSibling("x-2147480000")
		c.expectCandidates(2_147_481_001) // reserves values beyond the last
		c.stop(c.members[0])
		c.start(c.members[0])
		c.expectCandidates(1)

		// The wrap has lowered the reservation.
		c.members[0].do(t, 0, remove(electionDir+"/x-2147480000"))
		c.removeCandidates(1, 2_147_481_001)
		c.stop(c.members[0])
		c.start(c.members[0])
		c.expectCandidates(countBlock*numberSpan + 1)
	}, withDataDirs(t))
}

func TestSequenceCounterSkipsNamesFromBeforeWrap(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.addSibling("n-1073741001")
		c.addSibling("n-1073742001") // above halfCount
		c.addSibling("x-2147482000")
		c.expectCandidates(1_073_743_001)
	})
}

func TestLastSequenceNumberDoesNotResetLowCounter(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.expectCandidates(1, 1001)
		c.removeCandidates(1, 1001)
		c.addSibling("x-2147482000")
		c.expectCandidates(2001)
	})
}

func TestSequentialCreateDoesNotScanSiblings(t *testing.T) {
	withElection(t, func(t *testing.T, c *cluster) {
		c.expectCandidates(1)
		// Only a scan can find this name, because no znode was added for it.
		v := c.members[0].tier.view
		v.mu.Lock()
		v.znodes[electionDir].ext.kids["x-0050000000"] = struct{}{}
		v.mu.Unlock()
		c.expectCandidates(1001, 2002, 3001)
		c.removeCandidates(3001)
		c.expectCandidates(4001)
	})
}

// BenchmarkNextSequenceNumber measures the numbering of a create, which must not depend on the
// number of siblings.
func BenchmarkNextSequenceNumber(b *testing.B) {
	for _, siblings := range []uint32{10, 100_000} {
		z := new(znode)
		z.ensureExtra().kids = make(map[string]struct{})
		for i := range siblings {
			z.ext.kids[numbered("n-", i, 2)] = struct{}{}
		}
		s, err := openSequences(atomicfile.FS{}, "", nil)
		if err != nil {
			b.Fatal(err)
		}
		name := strconv.Itoa(int(siblings))
		b.Run("first/"+name, func(b *testing.B) {
			for b.Loop() {
				clear(s.next)
				s.start(electionDir, z)
			}
		})
		b.Run("later/"+name, func(b *testing.B) {
			for b.Loop() {
				s.start(electionDir, z)
				s.childAdded(electionDir, z, numbered("n-", s.next[electionDir], 1))
			}
		})
	}
}
