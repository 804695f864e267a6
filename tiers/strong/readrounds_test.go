package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A follower whose question carries its own term needs nobody but the leader where the two are a
// majority; and never where they are not.
func TestFollowerVouches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		follower, third := c.others(leader)[0], c.others(leader)[1]
		leader.do(t, 0, create("/x", "1", tiers.Persistent))
		c.net.Down(third.ip)
		if got := follower.get(t, "/x"); got != "1" {
			t.Errorf("a follower reads %q", got)
		}

		term := follower.tier.raft.CurrentTerm()
		body := func(term uint64, name string) []byte {
			return append(binary.BigEndian.AppendUint64(nil, term), name...)
		}
		reply, ok := leader.tier.readIndex.confirmByRequest(follower.tier.readIndex.requestBody())
		if !ok || binary.BigEndian.Uint64(reply) != leader.tier.raft.CommitIndex() {
			t.Errorf("the leader and a voter of its term: %d, %v", reply, ok)
		}
		for what, b := range map[string][]byte{
			"an older member, which asks without": nil, "the term alone": body(term, ""),
			"a different term": body(term+1, follower.name),
			"no voter":         body(term, "x"), "the leader itself": body(term, leader.name),
		} {
			if _, ok := leader.tier.readIndex.confirmByRequest(b); ok {
				t.Errorf("%s was taken for a majority", what)
			}
		}
		if _, ok := follower.tier.readIndex.confirmByRequest(body(term, third.name)); ok {
			t.Error("a follower answers as if it were the leader")
		}
	})
}

// Two of five are no majority, also when the leader is one of them.
func TestMinorityWithItsLeaderReadsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		c.form()
		old := c.leader("")
		rest := c.others(old)
		old.do(t, 0, create("/x", "old", tiers.Persistent))
		with := rest[0]
		with.get(t, "/x")
		c.net.Partition([]string{old.ip, with.ip}, []string{rest[1].ip, rest[2].ip, rest[3].ip})
		var wg sync.WaitGroup
		for _, m := range []*member{old, with} {
			for range 5 {
				wg.Go(func() {
					if v, err := m.tier.Read(
						t.Context(), tiers.Query{Path: "/x", Want: tiers.WantData},
					); !errors.Is(err, tiers.ErrUnavailable) {
						t.Errorf("%s answers %q, %v", m.name, v.Data, err)
					}
				})
			}
		}
		c.leader(old.name)
		rest[1].do(t, 0, set("/x", "new"))
		wg.Wait()
	})
}

// Reads and writes of many callers: each Read sees what was acknowledged before it, one caller or
// many at a time, at every member.
func TestManyReadsShareRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		c.members[0].do(t, 0, create("/x", "0", tiers.Persistent))
		for i := 1; i <= 20; i++ {
			c.members[i%3].do(t, 0, set("/x", fmt.Sprint(i)))
			var wg sync.WaitGroup
			for n := range i * 3 {
				wg.Go(func() {
					if got := c.members[n%3].get(t, "/x"); got != fmt.Sprint(i) {
						t.Errorf("read %q after %d was written", got, i)
					}
				})
			}
			wg.Wait()
		}
	})
}

// A Read is behind what its session has under way.
func TestReadBehindItsSessionsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		for n, m := range c.members {
			id, _ := tiers.NewSessionID(1, 1, uint32(n))
			m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
			m.do(t, id, create("/"+m.name, "", tiers.Persistent))
			for i := range 20 {
				m.tier.Submit(
					t.Context(),
					tiers.Txn{Session: id, Ops: []tiers.Op{set("/"+m.name, fmt.Sprint(i))}},
				)
				v, err := m.tier.Read(
					t.Context(), tiers.Query{Path: "/" + m.name, Want: tiers.WantData, Session: id},
				)
				if err != nil || string(v.Data) != fmt.Sprint(i) {
					t.Errorf("%s: read %q behind write %d, %v", m.name, v.Data, i, err)
				}
			}
		}
	})
}

// A Read ends with its context, and with the tier, whatever it waits for.
func TestReadEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		c.cutOff(m)
		for range 2 { // the second one finds that the last read round failed
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			begun := time.Now()
			if _, err := m.tier.Read(ctx, tiers.Query{Path: "/"}); !errors.Is(
				err, context.DeadlineExceeded,
			) || time.Since(begun) != 300*time.Millisecond {
				t.Errorf("a read whose context ends: %v after %v", err, time.Since(begun))
			}
			cancel()
		}
		tier := m.tier
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				if _, err := tier.Read(
					t.Context(), tiers.Query{Path: "/"},
				); !errors.Is(err, tiers.ErrClosed) {
					t.Errorf("a read when the tier closes: %v", err)
				}
			})
		}
		synctest.Wait()
		// One whose read round is done, and whose index is never applied here.
		late := &readGroup{done: make(chan struct{})}
		tier.rounds.confirmed(late, nil, 1<<40, time.Now())
		c.stop(m)
		wg.Wait()
		if <-late.done; !errors.Is(late.err, tiers.ErrClosed) {
			t.Errorf("a read that waits for an entry when the tier closes: %v", late.err)
		}
		if _, err := tier.Read(
			t.Context(), tiers.Query{Path: "/"},
		); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("a read of a closed tier: %v", err)
		}
	})
}

// The index of a read round is not waited for longer than Config.Patience.
func TestReadOfWhatIsNeverApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		tier := c.members[0].tier
		late, begun := &readGroup{done: make(chan struct{})}, time.Now()
		tier.rounds.confirmed(late, nil, 1<<40, begun)
		if <-late.done; !errors.Is(late.err, tiers.ErrUnavailable) ||
			time.Since(begun) > tier.cfg.Patience*3/2 {
			t.Errorf("%v after %v", late.err, time.Since(begun))
		}
	})
}
