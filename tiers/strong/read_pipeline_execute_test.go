package strong

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A local read returns immediately unless it must follow a pending write: the given one, or any
// write of its session.
func TestReadPlacedWaitsOnlyForPrecedingWrites(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		id, _ := tiers.NewSessionID(1, 1, 1)
		other, _ := tiers.NewSessionID(1, 1, 2)
		m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		m.do(t, id, create("/x", "before", tiers.Persistent))
		c.net.SetDelay(time.Millisecond, time.Millisecond) // keeps the write pending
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
			t.Errorf("reads in the session = %s, after the write = %s, in another session = %s, without a session = %s; want waits, waits, before, before",
				a, b, c, d)
		}
		if _, err := write.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		if a, b := at(id, nil), at(id, write); a != "after" || b != "after" {
			t.Errorf("reads after the write completed = %s, %s; want after, after", a, b)
		}
		tier := m.tier
		c.stop(m)
		if _, ok, err := tier.ReadPlaced(tiers.Query{Path: "/x"}, nil); !ok ||
			!errors.Is(err, tiers.ErrClosed) {
			t.Errorf("ReadPlaced on a closed tier = %v, %v; want true, ErrClosed", ok, err)
		}
	})
}
