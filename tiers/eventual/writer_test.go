package eventual

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// An acknowledged write must supersede the record that its member showed, even if that came from a
// member with a fast clock or followed a session's takeover.
func TestLocalWriteSupersedesEveryKnownRecordOfItsPath(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		now, hour := millisToClock(time.Now().UnixMilli()), millisToClock(time.Hour.Milliseconds())
		for _, r := range []crdt.Record{
			{Path: "/services/fast-clock", Clock: now + hour},
			{Path: "/services/later-epoch", Epoch: now},
		} {
			m.merge(r)
			m.do(t, 0, set(r.Path, "local"))
			if got := m.inspect(t, r.Path, tiers.WantData).Data; string(got) != "local" {
				t.Errorf("data of %s after setData = %q, want local", r.Path, got)
			}
			m.do(t, 0, remove(r.Path))
			if m.has(t, r.Path) {
				t.Errorf("%s exists after its deletion", r.Path)
			}
		}
	})
}

// Other members may have received writes that a crash has removed from the journal.
func TestWriteAfterCrashSupersedesLostWrites(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/a"
		dir, crashed, frozen := t.TempDir(), t.TempDir(), time.Now()
		c := newCluster(t, 1, func(cfg *Config) {
			cfg.Dir, cfg.Clock = dir, func() time.Time { return frozen }
		})
		m := c.members[0]
		m.do(t, 0, create(path, tiers.Persistent))
		if err := m.tier.disk.sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.copyJournal(t, crashed)
		for range 100 {
			m.do(t, 0, set(path, "lost"))
		}
		lost := m.record(path)
		c.stop(m)
		dir = crashed
		c.start(m)
		m.do(t, 0, set(path, "new"))
		if got := m.record(path); got.Compare(&lost) <= 0 {
			t.Errorf("clock after the crash = %d, want more than %d", got.Clock, lost.Clock)
		}
	})
}
