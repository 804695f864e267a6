package strong

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// submitCanceled submits txn with a canceled context, so that its outcome is unknown, and returns
// its ID.
func submitCanceled(t *testing.T, m *member, txn tiers.Txn) tiers.WriteID {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := m.tier.Submit(ctx, txn).Wait(t.Context())
	var u *tiers.UnknownOutcomeError
	if !errors.As(err, &u) || u.Write == (tiers.WriteID{}) {
		t.Fatalf("canceled Submit = %v, want an unknown outcome with a write ID", err)
	}
	return u.Write
}

func outcomeAt(t *testing.T, m *member, id tiers.WriteID, settle bool) tiers.Outcome {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	o, err := m.tier.Outcome(ctx, id, settle)
	if err != nil {
		t.Fatalf("outcome of %v at %s: %v", id, m.name, err)
	}
	return o
}

func TestOutcomeSurvivesElectionsAndRestarts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		origin, other := c.others(leader)[0], c.others(leader)[1]
		origin.do(t, 0, create("/x", "", tiers.Persistent))

		// The leader stops while the write is in flight, so the write is retried. Without a delay,
		// the write could commit before Submit notices the cancellation.
		c.net.SetDelay(time.Millisecond, time.Millisecond)
		id := submitCanceled(t, origin, tiers.Txn{Request: 1, Ops: []tiers.Op{set("/x", "1")}})
		c.stop(leader)
		c.leader(leader.name)
		<-time.After(time.Second)
		if o := outcomeAt(t, other, id, true); o.Fate != tiers.FateApplied || o.Zxid == 0 {
			t.Errorf("outcome of the retried write = %+v, want FateApplied with a zxid", o)
		}
		c.start(leader)
		c.ready(leader)

		// The write never leaves its member, which then restarts.
		c.net.Partition([]string{origin.ip}, []string{leader.ip, other.ip})
		<-time.After(2 * time.Second)
		id = submitCanceled(t, origin, tiers.Txn{Ops: []tiers.Op{set("/x", "2")}})
		if o := outcomeAt(t, other, id, false); o.Fate != tiers.FateOpen {
			t.Errorf("outcome of the pending write = %+v, want FateOpen", o)
		}
		c.stop(origin)
		c.net.Heal()
		c.start(origin)
		c.ready(origin)
		origin.do(t, 0, create("/y", "", tiers.Persistent))
		if o := outcomeAt(t, other, id, false); o.Fate != tiers.FateNever {
			t.Errorf("outcome after its member restarted = %+v, want FateNever", o)
		}

		// The write waits on a partitioned member while another member seals it. The reported
		// outcome must still hold after the write reaches the leader.
		c.net.Partition([]string{origin.ip}, []string{leader.ip, other.ip})
		<-time.After(2 * time.Second)
		id = submitCanceled(t, origin, tiers.Txn{Ops: []tiers.Op{set("/x", "3")}})
		next := origin.tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/y", "next")}})
		if o := outcomeAt(t, other, id, true); o.Fate != tiers.FateNever {
			t.Errorf("outcome of the sealed write = %+v, want FateNever", o)
		}
		c.net.Heal()
		if _, err := next.Wait(t.Context()); err != nil {
			t.Errorf("write after the sealed one = %v, want success", err)
		}
		if o := outcomeAt(t, origin, id, false); o.Fate != tiers.FateNever {
			t.Errorf("outcome after the partition healed = %+v, want FateNever", o)
		}
		if got := other.get(t, "/x"); got != "1" {
			t.Errorf("/x = %q, want 1", got)
		}
		if _, err := origin.tier.Outcome(
			t.Context(),
			tiers.WriteID{Member: id.Member, Incarnation: id.Incarnation, Number: 1 << 40}, true,
		); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Outcome of an unissued write ID = %v, want ErrBadArguments", err)
		}
		if _, err := other.tier.Outcome(
			t.Context(), tiers.WriteID{Member: 99, Incarnation: 1, Number: 1}, true,
		); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Outcome for an unknown member = %v, want ErrBadArguments", err)
		}
	})
}

// A write that was rejected because it could not be sent is never applied, and its ID is not
// reused.
func TestUnsentWriteIsNeverApplied(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		isolated := c.others(leader)[0]
		leader.do(t, 0, create("/x", "", tiers.Persistent))
		isolated.get(t, "/x") // otherwise the write is held back for an eager check, and has no ID
		ids := func(p *tiers.Pending) tiers.WriteID { return p.Write() }
		c.net.Partition([]string{isolated.ip}, []string{leader.ip, c.others(leader)[1].ip})
		<-time.After(3 * time.Second) // Raft forgets the leader
		first := isolated.tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", "first")}})
		if _, err := first.Wait(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Fatal(err)
		}
		c.net.Heal()
		c.ready(isolated)
		second := isolated.tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", "second")}})
		if _, err := second.Wait(t.Context()); err != nil || ids(first) == ids(second) {
			t.Fatalf("second write = %v with IDs %v and %v, want success and distinct IDs",
				err, ids(first), ids(second))
		}
		if o := outcomeAt(t, leader, ids(first), false); o.Fate != tiers.FateNever {
			t.Errorf("outcome of the rejected write = %+v, want FateNever", o)
		}
		if o := outcomeAt(t, leader, ids(second), false); o.Fate != tiers.FateApplied {
			t.Errorf("outcome of the second write = %+v, want FateApplied", o)
		}
	})
}

// Despite restarts and partitions, every unknown outcome eventually resolves and matches the tree.
func TestUnknownOutcomesResolveUnderFaults(t *testing.T) {
	longtest.Search(t)
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.net.SetDelay(100*time.Microsecond, 5*time.Millisecond)
				c.form()
				rng := rand.New(rand.NewPCG(seed, 3))
				c.members[0].do(t, 0, create("/w", "", tiers.Persistent))
				type write struct {
					path string
					id   tiers.WriteID
					fate tiers.Fate // the last reported fate
				}
				var all []*write
				check := func(a *write, m *member, settle bool) {
					ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
					defer cancel()
					o, err := m.tier.Outcome(ctx, a.id, settle)
					if err != nil {
						return
					}
					if a.fate != tiers.FateOpen && a.fate != o.Fate {
						t.Errorf("fate of %s (%v) changed from %v to %v, want it to be final",
							a.path, a.id, a.fate, o.Fate)
					}
					a.fate = o.Fate
				}
				for i := range 40 {
					m := c.members[rng.IntN(3)]
					c.ready(m) // an unready member would reject the write with a known outcome
					for j := range 3 {
						a := &write{path: fmt.Sprintf("/w/%d-%d", i, j)}
						a.id = submitCanceled(
							t, m, tiers.Txn{Ops: []tiers.Op{create(a.path, "", tiers.Persistent)}},
						)
						all = append(all, a)
					}
					switch rng.IntN(5) {
					case 0:
						c.stop(m)
						<-time.After(time.Duration(rng.IntN(1000)) * time.Millisecond)
						c.start(m)
						c.ready(m)
					case 1:
						c.net.Partition(
							[]string{m.ip}, []string{c.others(m)[0].ip, c.others(m)[1].ip},
						)
						<-time.After(time.Duration(rng.IntN(8000)) * time.Millisecond)
						check(all[rng.IntN(len(all))], c.others(m)[0], true)
						c.net.Heal()
						c.ready(m)
					case 2:
						check(all[rng.IntN(len(all))], c.members[rng.IntN(3)], rng.IntN(2) == 0)
					}
				}
				for _, m := range c.members {
					c.ready(m)
				}
				for _, a := range all {
					check(a, c.members[rng.IntN(3)], true)
					_, err := c.members[0].tier.Read(
						t.Context(), tiers.Query{Path: a.path, Want: tiers.WantStat},
					)
					if exists := err == nil; a.fate != tiers.FateApplied &&
						a.fate != tiers.FateNever || exists != (a.fate == tiers.FateApplied) {
						t.Errorf("fate of %s (%v) = %v and exists = %v, want a final fate that matches the tree",
							a.path, a.id, a.fate, exists)
					}
				}
			})
		})
	}
}
