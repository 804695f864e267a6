package strong

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// servedAfter is the time after its start by which a member without a leader serves its saved state.
const servedAfter = 5500 * time.Millisecond

// runWithValue runs f with three voters that have applied the creation of /a, and saved their state.
func runWithValue(t *testing.T, f func(t *testing.T, c *cluster, leader, follower *member)) {
	t.Helper()
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		leader.do(t, 0, create("/a", "saved", tiers.Persistent))
		<-time.After(time.Second)
		f(t, c, leader, c.others(leader)[0])
	})
}

// restartIsolated stops m, calls whileDown if it is not nil, and starts m behind a partition.
func (c *cluster) restartIsolated(m *member, whileDown func()) {
	c.isolate(m)
	c.stop(m)
	if whileDown != nil {
		whileDown()
	}
	c.start(m)
}

func (m *member) wantPhase(t *testing.T, want sideband.SavedStatePhase) (asOf time.Time) {
	t.Helper()
	asOf, phase := m.tier.SavedState()
	if phase != want {
		t.Fatalf("SavedState() at %s has the phase %d, want %d", m.name, phase, want)
	}
	return asOf
}

func (m *member) wantLocal(t *testing.T, path, want string) {
	t.Helper()
	v, err := m.tier.ReadLocal(tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil || string(v.Data) != want {
		t.Errorf("ReadLocal(%s) at %s = %q, %v, want %q", path, m.name, v.Data, err, want)
	}
}

func TestSavedStateIsServedAfterFiveSecondsWithoutLeader(t *testing.T) {
	runWithValue(t, func(t *testing.T, c *cluster, _, m *member) {
		c.restartIsolated(m, nil)
		<-time.After(4900 * time.Millisecond)
		m.wantPhase(t, sideband.SavedWithheld)
		m.wantLocal(t, "/a", "saved")

		<-time.After(servedAfter - 4900*time.Millisecond)
		m.wantPhase(t, sideband.SavedServed)
		if _, known := m.tier.CaughtUp(); known {
			t.Error("CaughtUp() is known, want unknown until the member has reached a leader")
		}
		_, err := m.tier.Read(t.Context(), tiers.Query{Path: "/a", Local: true})
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("strong read = %v, want ErrUnavailable", err)
		}
	})
}

// Raft's option RestoreCommittedLogs would leave the founder with its first configuration.
func TestReplayKeepsLaterConfigurations(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		founder := c.members[0]
		if err := founder.tier.Bootstrap(c.voters()[:1]); err != nil {
			t.Fatal(err)
		}
		c.ready(founder)
		for _, s := range c.voters()[1:] {
			if err := founder.tier.Add(t.Context(), s); err != nil {
				t.Fatal(err)
			}
		}
		c.settle()

		c.restartIsolated(founder, nil)
		<-time.After(time.Minute)
		founder.wantPhase(t, sideband.SavedServed)
		if voters := votersOf(founder.tier.configuration()); len(voters) != 3 {
			t.Errorf("voters after the replay = %v, want all three", voters)
		}
		if founder.tier.isLeader() {
			t.Error("one of three voters has elected itself")
		}
	})
}

func TestReplayOmitsUncommittedEntries(t *testing.T) {
	runWithValue(t, func(t *testing.T, c *cluster, leader, _ *member) {
		committed := leader.tier.lastIndex()
		c.isolate(leader)
		leader.tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/a", "uncommitted")}})
		until(t, "the leader stores the entry", time.Second, func() bool {
			return leader.tier.lastIndex() > committed
		})

		c.restartIsolated(leader, nil)
		<-time.After(servedAfter)
		leader.wantPhase(t, sideband.SavedServed)
		leader.wantLocal(t, "/a", "saved")
	})
}

func TestSavedStateAgesAcrossRestarts(t *testing.T) {
	runWithValue(t, func(t *testing.T, c *cluster, _, m *member) {
		isolated := time.Now()
		for range 3 {
			c.restartIsolated(m, func() { <-time.After(time.Minute) })
			<-time.After(2 * savedTimeInterval)
			// The lower bound allows for real time, which the uptime counts.
			if asOf := m.wantPhase(t, sideband.SavedServed); asOf.After(isolated) || isolated.Sub(asOf) > time.Minute {
				t.Fatalf("the saved state is as of %v, want shortly before %v", asOf, isolated)
			}
		}
	})
}

func TestSavedStateStaysOldIfClockIsSetBack(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var setBack atomic.Int64
		c := tunedCluster(t, 3, func(cfg *Config) {
			cfg.Clock = func() time.Time { return time.Now().Add(-time.Duration(setBack.Load())) }
		})
		c.form()
		m := c.others(c.settle())[0]
		isolated := time.Now()
		c.restartIsolated(m, func() { <-time.After(time.Hour) })
		<-time.After(servedAfter)

		setBack.Store(int64(time.Hour))
		if asOf := m.wantPhase(t, sideband.SavedServed); asOf.After(isolated) {
			t.Errorf("the saved state is as of %v, want at most %v", asOf, isolated)
		}
	})
}

func TestSavedStateIsWithheldWithoutUsableTime(t *testing.T) {
	beyondLog, err := wire.Marshal(&savedTime{Index: 1 << 20, At: sleepclock.Now(time.Now())})
	if err != nil {
		t.Fatal(err)
	}
	for name, record := range map[string][]byte{
		"missing": nil, "corrupt": {0xc1}, "of entries that the member lacks": beyondLog,
	} {
		t.Run(name, func(t *testing.T) {
			runWithValue(t, func(t *testing.T, c *cluster, _, m *member) {
				c.restartIsolated(m, func() {
					if err := m.stores.Stable.Set(storage.SavedTimeKey, record); err != nil {
						t.Fatal(err)
					}
				})
				<-time.After(3 * servedAfter)
				m.wantPhase(t, sideband.SavedWithheld)
			})
		})
	}
}

func TestUnfitMemberServesNoSavedState(t *testing.T) {
	for name, x := range map[string]struct {
		spoil func(t *testing.T, leader, m *member)
		want  sideband.SavedStatePhase
	}{
		"quarantined": {func(_ *testing.T, _, m *member) { m.tier.quarantine.begin(1) }, sideband.SavedUnusable},
		"removed in its log": {func(t *testing.T, leader, m *member) {
			if err := leader.tier.SetRank(m.tier.self.number.Load(), RankRemoved); err != nil {
				t.Fatal(err)
			}
		}, sideband.SavedUnusable},
		"notified of its removal": {func(_ *testing.T, _, m *member) { m.tier.SetRemoved(true) }, sideband.SavedWithheld},
	} {
		t.Run(name, func(t *testing.T) {
			runWithValue(t, func(t *testing.T, c *cluster, leader, m *member) {
				x.spoil(t, leader, m)
				<-time.After(time.Second)
				c.restartIsolated(m, nil)
				<-time.After(3 * servedAfter)
				m.wantPhase(t, x.want)
			})
		})
	}
}

// The member has not caught up in the run that learns of the removal, so it has written no time.
func TestRemovalErasesTimeThatEarlierRunSaved(t *testing.T) {
	runWithValue(t, func(t *testing.T, c *cluster, _, m *member) {
		c.restartIsolated(m, nil)
		m.tier.SetRemoved(true)
		<-time.After(time.Second)

		c.restartIsolated(m, nil)
		<-time.After(3 * servedAfter)
		m.wantPhase(t, sideband.SavedWithheld)
	})
}

func TestMemberStopsServingSavedStateWhenRemovedOrHalted(t *testing.T) {
	runWithValue(t, func(t *testing.T, c *cluster, _, m *member) {
		c.restartIsolated(m, nil)
		<-time.After(servedAfter)
		m.tier.SetRemoved(true)
		m.wantPhase(t, sideband.SavedUnusable)
		m.tier.SetRemoved(false)
		m.wantPhase(t, sideband.SavedServed)
		m.tier.disk.Spoil(ErrCorrupt, corruptRemedy)
		m.wantPhase(t, sideband.SavedUnusable)
	})
}

// A member whose replay is slow, or is interrupted by another restart, must keep its record.
func TestRecorderNeverLowersAppliedIndex(t *testing.T) {
	runWithValue(t, func(t *testing.T, c *cluster, _, m *member) {
		c.restartIsolated(m, nil)
		want := m.stores.recordedIndex()
		r := &indexRecorder{engine: m.tier.engine, stable: m.tier.recorder.stable, applied: new(watermark)}
		r.recorded.Store(m.tier.recorder.recorded.Load())
		r.applied.advance(1)
		r.record()
		if got := m.stores.recordedIndex(); got != want {
			t.Errorf("recorded index = %d, want %d", got, want)
		}
	})
}

// countingStable counts the writes of Strata's own keys.
type countingStable struct {
	raft.StableStore
	writes atomic.Int32
}

func (s *countingStable) Set(key, value []byte) error {
	s.writes.Add(1)
	return s.StableStore.Set(key, value)
}

func TestIdleMemberSavesItsTimeEveryTenSeconds(t *testing.T) {
	runWithValue(t, func(t *testing.T, c *cluster, _, m *member) {
		c.stop(m)
		stable := &countingStable{StableStore: m.stores.Stable}
		m.stores.Stable = stable
		c.start(m)
		c.ready(m)
		<-time.After(time.Second)

		before := stable.writes.Load()
		<-time.After(100 * time.Second)
		if n := stable.writes.Load() - before; n < 8 || n > 10 {
			t.Errorf("an idle member wrote its stable store %d times in 100 s, want 8 to 10", n)
		}
	})
}
