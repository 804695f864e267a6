package strong

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A local read is answered at once unless a write is before it: the one that it follows, or any of
// its session.
func TestReadPlaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		id, _ := tiers.NewSessionID(1, 1, 1)
		other, _ := tiers.NewSessionID(1, 1, 2)
		m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		m.do(t, id, create("/x", "before", tiers.Persistent))
		c.net.SetDelay(time.Millisecond, time.Millisecond) // the write is not answered at once
		write := m.tier.Submit(
			t.Context(), tiers.Txn{Session: id, Ops: []tiers.Op{set("/x", "after")}},
		)
		at := func(session tiers.SessionID, after *tiers.Pending) string {
			v, ok, err := m.tier.ReadPlaced(
				tiers.Query{Path: "/x", Want: tiers.WantData, Session: session}, after,
			)
			switch {
			case err != nil:
				t.Error(err)
			case !ok:
				return "waits"
			}
			return string(v.Data)
		}
		if a, b, c, d := at(id, nil), at(0, write), at(other, nil), at(0, nil); a != "waits" ||
			b != "waits" || c != "before" || d != "before" {
			t.Errorf(
				"behind the session's write: %s; behind that write: %s; of another session: %s; of nobody's: %s",
				a, b, c, d,
			)
		}
		if _, err := write.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		if a, b := at(id, nil), at(id, write); a != "after" || b != "after" {
			t.Errorf("when the write is answered: %s, %s", a, b)
		}
		tier := m.tier
		c.stop(m)
		if _, ok, err := tier.ReadPlaced(tiers.Query{Path: "/x"}, nil); !ok ||
			!errors.Is(err, tiers.ErrClosed) {
			t.Errorf("of a closed tier: %v, %v", ok, err)
		}
	})
}
