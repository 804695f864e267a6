package eventual

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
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
