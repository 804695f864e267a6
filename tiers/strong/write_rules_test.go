package strong

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// entriesAppendedBy returns the number of log entries that f appends.
func (c *cluster) entriesAppendedBy(f func()) uint64 {
	c.t.Helper()
	l := c.leader("")
	synctest.Wait() // for entries that earlier steps have started
	before := l.tier.raft.LastIndex()
	f()
	synctest.Wait()
	return l.tier.raft.LastIndex() - before
}

func (c *cluster) try(tier tiers.Tier, s tiers.SessionID, op tiers.Op) (tiers.Receipt, error) {
	return tiers.Do(c.t.Context(), tier, tiers.Txn{Session: s, Ops: []tiers.Op{op}})
}

// The receiving member rejects a write that is invalid in any state, without a log entry.
func TestInvalidWritesAreRejectedWithoutLogEntry(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		m := c.others(leader)[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		noACL, bad, big := create("/y", "", 0), create("/y", "", 99), set("/x", "")
		noACL.ACL, big.Data = nil, make([]byte, 5<<20)
		invalid := []struct {
			op   tiers.Op
			want error
		}{
			{noACL, tiers.ErrInvalidACL}, {bad, tiers.ErrBadArguments},
			{expiring("/y", -1), tiers.ErrBadArguments},
			{create("y", "", 0), tiers.ErrBadArguments},
			{create("/", "", 0), tiers.ErrNodeExists}, {create("/a//b", "", 0), tiers.ErrNoNode},
			{remove("/zookeeper"), tiers.ErrBadArguments},
			{set("/x/", ""), tiers.ErrBadArguments}, {big, tiers.ErrTooLarge},
			{tiers.Op{Kind: tiers.OpSetACL, Path: "/x"}, tiers.ErrInvalidACL},
		}
		for _, x := range []*member{leader, m} {
			for _, row := range invalid {
				n := c.entriesAppendedBy(func() {
					r, err := c.try(x.tier, 0, row.op)
					var oe *tiers.OpError
					if !errors.Is(err, row.want) || !errors.As(err, &oe) ||
						r.Zxid != x.tier.tree.Zxid() {
						t.Errorf(
							"%v %q: %+v, %v; want %v", row.op.Kind, row.op.Path, r, err, row.want,
						)
					}
				})
				if n != 0 {
					t.Errorf("%v %q appended %d log entries, want 0", row.op.Kind, row.op.Path, n)
				}
			}
		}
		// Session errors take precedence over validation errors.
		id, _ := tiers.NewSessionID(9, 1, 1)
		m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		if _, err := c.try(m.tier, id, noACL); !errors.Is(err, tiers.ErrInvalidACL) {
			t.Errorf("invalid create in a live session = %v, want ErrInvalidACL", err)
		}
		synctest.Wait() // a follower can apply the session before the leader does
		if _, err := c.try(leader.tier, id, noACL); !errors.Is(err, tiers.ErrSessionMoved) {
			t.Errorf("invalid create at another member = %v, want ErrSessionMoved", err)
		}
		m.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		if _, err := c.try(m.tier, id, noACL); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("invalid create in a closed session = %v, want ErrSessionExpired", err)
		}
	})
}

// localFirst serves reads from the local replica, as the readonly tier does.
type localFirst struct{ *Tier }

func (l localFirst) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return l.FollowLocal(ctx, q, after)
}

// A read that follows an immediately rejected write still observes the session's earlier writes.
func TestReadAfterRejectedWriteKeepsSessionOrder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		id, _ := tiers.NewSessionID(9, 1, 1)
		m.do(
			t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute},
			create("/x", "", tiers.Persistent),
		)
		for name, tier := range map[string]tiers.Tier{
			"strong": m.tier, "local": localFirst{m.tier},
		} {
			var reads []*tiers.Pending
			for i := range 20 {
				tier.Submit(
					t.Context(),
					tiers.Txn{Session: id, Ops: []tiers.Op{set("/x", fmt.Sprint(name, i))}},
				)
				refused := tier.Submit(
					t.Context(), tiers.Txn{Session: id, Ops: []tiers.Op{set("/x/", "")}},
				)
				if _, err, done := refused.Result(); !done ||
					!errors.Is(err, tiers.ErrBadArguments) {
					t.Fatalf("%s: invalid write: done = %v, error = %v; want an immediate ErrBadArguments",
						name, done, err)
				}
				reads = append(
					reads,
					tier.Follow(
						t.Context(), tiers.Query{Path: "/x", Want: tiers.WantData, Session: id},
						refused,
					),
				)
			}
			for i, p := range reads {
				if r, err := p.Wait(t.Context()); err != nil ||
					string(r.View.Data) != fmt.Sprint(name, i) {
					t.Errorf("%s: read %d = %q, %v; want %q",
						name, i, r.View.Data, err, fmt.Sprint(name, i))
				}
			}
		}
	})
}
