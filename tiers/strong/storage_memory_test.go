package strong

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

const (
	testLimit = 40 << 20
	testCap   = testLimit / 8
	valueSize = 100_000
)

// derivedLimits gives each member the derived memory limit that limitOf returns when it starts.
func derivedLimits(limitOf func(name string) int64) func(*Config) {
	return func(c *Config) {
		c.Memory = membudget.NewDerived(c.Name, limitOf(c.Name))
		c.Memory.Loaded(membudget.Eventual)
	}
}

func equalLimits(string) int64 { return testLimit }

func createValue(path string) tiers.Op {
	return create(path, strings.Repeat("x", valueSize), tiers.Persistent)
}

func (m *faultMember) awaitCap(t *testing.T) {
	t.Helper()
	until(t, m.name+" knows the voters' cap", time.Minute,
		func() bool { return m.currentTier().cfg.Memory.Cluster().Bytes == testCap })
}

// fill pipelines creates of twice the cap, and returns how many succeeded.
func (m *faultMember) fill(t *testing.T) (stored int) {
	t.Helper()
	var pending []*tiers.Pending
	for i := range 2 * testCap / valueSize {
		txn := tiers.Txn{Ops: []tiers.Op{createValue(fmt.Sprint("/v", i))}}
		pending = append(pending, m.currentTier().Submit(t.Context(), txn))
	}
	for _, p := range pending {
		if _, err := p.Wait(t.Context()); err == nil {
			stored++
		} else if !errors.Is(err, tiers.ErrNoSpace) {
			t.Fatalf("create = %v, want success or ErrNoSpace", err)
		}
	}
	return stored
}

func (m *faultMember) wantFull(t *testing.T, limitedBy string) {
	t.Helper()
	if err := tiers.Sync(t.Context(), m.currentTier(), "/"); err != nil {
		t.Fatal(err)
	}
	err := m.try(t, createValue("/more1"), createValue("/more2"), createValue("/more3"))
	if !errors.Is(err, tiers.ErrNoSpace) || !strings.Contains(err.Error(), "member "+limitedBy) {
		t.Errorf("create at %s = %v, want ErrNoSpace that names member %q", m.name, err, limitedBy)
	}
}

func (c *faultCluster) restartAll(t *testing.T) {
	t.Helper()
	for _, m := range c.members {
		c.Stop(m.name)
	}
	for _, m := range c.members {
		if err := c.Start(m.name); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitLeader(t)
}

func TestVoterWithLowestMemoryLimitCapsData(t *testing.T) {
	small := newSimNode(0).name
	runWithSimDisks(t, 3, derivedLimits(func(name string) int64 {
		if name == small {
			return testLimit
		}
		return 0
	}), func(t *testing.T, c *faultCluster) {
		for _, m := range c.members {
			m.awaitCap(t)
		}
		m := c.members[1]
		if size := m.fill(t) * valueSize; size > testCap || size < testCap*3/4 {
			t.Errorf("stored %d bytes, want nearly %d", size, testCap)
		}
		for _, m := range c.members {
			m.wantFull(t, small)
		}
		c.Stop(small) // it must be able to catch up later
		until(t, "another leader", time.Minute, func() bool { return m.try(t, set("/v0", "")) == nil })
		<-time.After(5 * time.Second)
		m.wantFull(t, small)

		if err := m.try(t, set("/v1", strings.Repeat("y", valueSize))); err != nil {
			t.Errorf("overwrite with the same size = %v, want success", err)
		}
		for i := range 4 {
			op := tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprint("/v", i), Version: tiers.AnyVersion}
			if err := m.try(t, op); err != nil {
				t.Errorf("delete = %v, want success", err)
			}
		}
		if err := m.try(t, createValue("/more1"), createValue("/more2")); err != nil {
			t.Errorf("create after deletes = %v, want success", err)
		}
	})
}

func TestFullMemoryBudgetSurvivesRestart(t *testing.T) {
	runWithSimDisks(t, 1, derivedLimits(equalLimits), func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		m.awaitCap(t)
		// The budget can count a pipelined write twice while it is applied, so fill may leave space.
		for i := m.fill(t); m.try(t, createValue(fmt.Sprint("/rest", i))) == nil; i++ {
			if i*valueSize > testCap {
				t.Fatalf("%d values fit, want at most %d", i, testCap/valueSize)
			}
		}
		c.restartAll(t)
		m.wantFull(t, m.name)
	})
}

// The member restarts with a budget that is derived from a memory limit, and must still accept
// writes.
func TestMemberIsExemptFromNewMemoryBudgetThatItsDataAlreadyFills(t *testing.T) {
	var limit int64
	runWithSimDisks(t, 1, derivedLimits(func(string) int64 { return limit }), func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		m.fill(t)
		limit = testLimit
		c.restartAll(t)
		budget := m.currentTier().cfg.Memory
		until(t, "the member is exempt", time.Minute, func() bool { return budget.Status().Exempt })
		if err := m.try(t, createValue("/more")); err != nil {
			t.Errorf("create = %v, want success", err)
		}
	})
}

func TestBackupThatExceedsMemoryBudgetIsNotRestored(t *testing.T) {
	var backup bytes.Buffer
	runWithSimDisks(t, 1, func(*Config) {}, func(t *testing.T, c *faultCluster) {
		c.members[0].fill(t)
		if _, err := c.members[0].currentTier().Backup(t.Context(), &backup, "", nil); err != nil {
			t.Fatal(err)
		}
	})
	runWithSimDisks(t, 1, derivedLimits(equalLimits), func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		m.awaitCap(t)
		_, err := m.currentTier().restoreSeekable(t.Context(), bytes.NewReader(backup.Bytes()))
		if !errors.Is(err, ErrNotRestored) || !strings.Contains(err.Error(), "memory limit") {
			t.Errorf("Restore = %v, want ErrNotRestored because of the memory limit", err)
		}
	})
}

func TestVersionHistoryDoesNotFillMemoryBudget(t *testing.T) {
	runWithSimDisks(t, 1, derivedLimits(equalLimits), func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		m.awaitCap(t)
		tier := m.currentTier()
		history := &History{Room: membudget.MaxHistoryBytes, Rules: []HistoryRule{{Prefix: "/", Versions: 1000}}}
		if err := errors.Join(tier.RaiseLevel(NewestLevel), tier.SetSettings([]byte("x"), history)); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		for i := range 2 * testCap / valueSize {
			path := fmt.Sprint("/v", i)
			remove := tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
			if err := errors.Join(m.try(t, createValue(path)), m.try(t, remove)); err != nil {
				t.Fatalf("create and delete %s: %v", path, err)
			}
		}
		if tier.tree.Stats().Versions == 0 {
			t.Error("no versions are retained")
		}
	})
}

func TestLeaderFitsChangeLogsToEighthOfMemoryBudget(t *testing.T) {
	runWithSimDisks(t, 1, derivedLimits(equalLimits), func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		m.awaitCap(t)
		tier := m.currentTier()
		rule := ChangeLogRule{Prefix: "/", Size: 1 << 30}
		checkCapacity := func(when string) {
			t.Helper()
			if logs := tier.ChangeLogs(); len(logs) != 1 || logs[0].Capacity != testCap/changeLogShare {
				t.Errorf("change logs %s = %+v, want the capacity %d", when, logs, testCap/changeLogShare)
			}
		}
		if err := errors.Join(tier.RaiseLevel(NewestLevel), tier.SetSettings([]byte("x"), nil, rule)); err != nil {
			t.Fatal(err)
		}
		checkCapacity("of a new route")

		// A leader with more memory has committed this.
		err := tier.commit(&tree.Entry{ChangeLogs: &tree.ChangeLogConfig{Room: rule.Size, Rules: []ChangeLogRule{rule}}})
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		checkCapacity("after the budget has shrunk")
	})
}

func TestAdmissionCountsStoredACLs(t *testing.T) {
	login := []tiers.Identity{{Scheme: "digest", ID: strings.Repeat("u", valueSize) + ":hash"}}
	parent := create("/p", "", tiers.Persistent)
	parent.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "auth"}}}
	child := create("/p/", "", tiers.PersistentSequential)
	child.Inherit = tiers.InheritOwned
	for name, x := range map[string]struct {
		limit     int64
		txns, ops int
		want      error
	}{
		"multi without a budget": {0, 1, 700, tiers.ErrTooLarge},
		"multi":                  {testLimit, 1, 100, tiers.ErrNoSpace},
		"pipelined creates":      {testLimit, 100, 1, tiers.ErrNoSpace},
	} {
		t.Run(name, func(t *testing.T) {
			limits := derivedLimits(func(string) int64 { return x.limit })
			runWithSimDisks(t, 3, limits, func(t *testing.T, c *faultCluster) {
				m := c.members[1]
				until(t, "the cluster supports inheritance", time.Minute, func() bool {
					for _, other := range c.members {
						_ = other.currentTier().RaiseLevel(NewestLevel) // fails on the followers
					}
					return m.currentTier().Level() == NewestLevel
				})
				if x.limit > 0 {
					m.awaitCap(t)
				}
				submit := func(ops ...tiers.Op) *tiers.Pending {
					return m.currentTier().Submit(t.Context(), tiers.Txn{Caller: login, Ops: ops})
				}

				last := submit(parent) // still in flight when its children are submitted
				for range x.txns {
					last = submit(slices.Repeat([]tiers.Op{child}, x.ops)...)
				}
				if _, err := last.Wait(t.Context()); !errors.Is(err, x.want) {
					t.Errorf("the last transaction = %v, want %v", err, x.want)
				}

				if x.txns > 1 {
					return // the accepted creates have filled the budget
				}
				reopen := tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: tiers.OpenACL}
				if _, err := submit(reopen).Wait(t.Context()); err != nil {
					t.Fatal(err)
				}
				if _, err := submit(slices.Repeat([]tiers.Op{child}, x.ops)...).Wait(t.Context()); err != nil {
					t.Errorf("the same transaction below an open parent = %v, want success", err)
				}
			})
		})
	}
}
