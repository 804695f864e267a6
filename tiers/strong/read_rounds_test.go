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

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A ReadIndex request that carries a voter's current term confirms the leader's term, provided that
// the two members form a quorum.
func TestReadIndexRequestConfirmsLeaderTerm(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		follower, third := c.others(leader)[0], c.others(leader)[1]
		leader.do(t, 0, create("/x", "1", tiers.Persistent))
		c.net.Down(third.ip)
		if got := follower.get(t, "/x"); got != "1" {
			t.Errorf("/x at the follower = %q, want 1", got)
		}

		term := follower.tier.raft.CurrentTerm()
		body := func(term uint64, name string) []byte {
			return append(binary.BigEndian.AppendUint64(nil, term), name...)
		}
		reply, ok := leader.tier.readIndex.confirmByRequest(follower.tier.readIndex.requestBody())
		if !ok || binary.BigEndian.Uint64(reply) != leader.tier.raft.CommitIndex() {
			t.Errorf("confirmByRequest from a voter in the same term = %d, %v; want the commit index, true",
				reply, ok)
		}
		for name, b := range map[string][]byte{
			"an empty request from an old release": nil, "a term without a name": body(term, ""),
			"a different term": body(term+1, follower.name),
			"no voter":         body(term, "x"), "the leader itself": body(term, leader.name),
		} {
			if _, ok := leader.tier.readIndex.confirmByRequest(b); ok {
				t.Errorf("confirmByRequest(%s) = true, want false", name)
			}
		}
		if _, ok := follower.tier.readIndex.confirmByRequest(body(term, third.name)); ok {
			t.Error("confirmByRequest at a follower = true, want false")
		}
	})
}

// Two of five members are not a quorum, even if one of them is the leader.
func TestMinorityWithLeaderServesNoReads(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
						t.Errorf("Read at %s = %q, %v; want ErrUnavailable", m.name, v.Data, err)
					}
				})
			}
		}
		c.leader(old.name)
		rest[1].do(t, 0, set("/x", "new"))
		wg.Wait()
	})
}

// Concurrent reads share ReadIndex rounds, and each still observes all earlier acknowledged writes.
func TestConcurrentReadsObserveAcknowledgedWrites(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		c.members[0].do(t, 0, create("/x", "0", tiers.Persistent))
		for i := 1; i <= 20; i++ {
			c.members[i%3].do(t, 0, set("/x", fmt.Sprint(i)))
			var wg sync.WaitGroup
			for n := range i * 3 {
				wg.Go(func() {
					if got := c.members[n%3].get(t, "/x"); got != fmt.Sprint(i) {
						t.Errorf("/x = %q, want %d", got, i)
					}
				})
			}
			wg.Wait()
		}
	})
}

func TestReadWaitsForPendingWritesOfSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
					t.Errorf("Read at %s = %q, want %d (error: %v)", m.name, v.Data, i, err)
				}
			}
		}
	})
}

func TestBlockedReadReturnsOnCancelOrClose(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		c.isolate(m)
		for range 2 { // the second read starts after a failed round
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			begun := time.Now()
			if _, err := m.tier.Read(ctx, tiers.Query{Path: "/"}); !errors.Is(
				err, context.DeadlineExceeded,
			) || time.Since(begun) != 300*time.Millisecond {
				t.Errorf("Read = %v after %v, want DeadlineExceeded after 300ms",
					err, time.Since(begun))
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
					t.Errorf("Read during Close = %v, want ErrClosed", err)
				}
			})
		}
		synctest.Wait()
		// This read has a confirmed index that the member never applies.
		late := &readGroup{done: make(chan struct{})}
		tier.rounds.handleSuccess(late, nil, 1<<40, time.Now())
		c.stop(m)
		wg.Wait()
		if <-late.done; !errors.Is(late.err, tiers.ErrClosed) {
			t.Errorf("read waiting for an index during Close = %v, want ErrClosed", late.err)
		}
		if _, err := tier.Read(
			t.Context(), tiers.Query{Path: "/"},
		); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("Read after Close = %v, want ErrClosed", err)
		}
	})
}

// A read waits at most about Config.Patience for its index to be applied.
func TestReadTimesOutIfIndexIsNeverApplied(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		tier := c.members[0].tier
		late, begun := &readGroup{done: make(chan struct{})}, time.Now()
		tier.rounds.handleSuccess(late, nil, 1<<40, begun)
		if <-late.done; !errors.Is(late.err, tiers.ErrUnavailable) ||
			time.Since(begun) > tier.cfg.Patience*3/2 {
			t.Errorf("read = %v after %v, want ErrUnavailable within 1.5*Patience",
				late.err, time.Since(begun))
		}
	})
}
