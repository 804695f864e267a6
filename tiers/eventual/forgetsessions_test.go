package eventual

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// countingRegister counts the queries about sessions.
type countingRegister struct {
	fakeRegister
	queries atomic.Int64
}

func (r *countingRegister) Life(id tiers.SessionID) Life {
	r.queries.Add(1)
	return r.fakeRegister.Life(id)
}

func (r *countingRegister) Heard(id tiers.SessionID) time.Time {
	r.queries.Add(1)
	return r.fakeRegister.Heard(id)
}

func (m *member) rememberedSessions() int {
	m.tier.view.mu.RLock()
	defer m.tier.view.mu.RUnlock()
	w := m.tier.writer
	return len(w.ended) + len(w.moved) + len(w.suspended)
}

// moveSession opens a session with an ephemeral znode at one member, and resumes it at another.
func (c *cluster) moveSession(s tiers.SessionID, path string, from, to *member) {
	c.t.Helper()
	from.do(c.t, s, open(time.Minute))
	from.do(c.t, s, create(path, tiers.Ephemeral))
	c.awaitEverywhere(path, true)
	to.do(c.t, s, open(time.Minute))
	c.until("the previous host receives the move", func() bool {
		return from.record(path).Host == to.tier.origin
	})
}

func TestIdleMemberChecksPastSessionsAtMostOnceAMinute(t *testing.T) {
	const sessions = 20
	for name, tc := range map[string]struct{ moves, noQuorum bool }{
		"closed after a move":     {moves: true},
		"closed without a quorum": {noQuorum: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				r := &countingRegister{noQuorum: tc.noQuorum}
				// The scan for tombstones to drop has its own interval.
				c := newCluster(t, 2, keepTombstones, func(cfg *Config) { cfg.Register, cfg.Expire = r, false })
				for s := tiers.SessionID(1); s <= sessions; s++ {
					path, host := fmt.Sprint("/services/", int64(s)), c.members[1]
					if tc.moves {
						c.moveSession(s, path, c.members[0], host)
					} else {
						host.do(t, s, open(time.Minute))
						host.do(t, s, create(path, tiers.Ephemeral))
					}
					host.do(t, s, tiers.Op{Kind: tiers.OpCloseSession})
				}
				<-time.After(time.Second)
				r.queries.Store(0)
				<-time.After(time.Minute)
				if got, want := r.queries.Load(), int64(sessions*len(c.members)); got > want {
					t.Errorf("queries in an idle minute = %d, want at most %d", got, want)
				}
				if got := c.members[0].rememberedSessions(); got != sessions {
					t.Errorf("remembered sessions = %d, want %d", got, sessions)
				}
			})
		})
	}
}

func TestEndedSessionIsForgottenOnlyBySlowScanAfterRetention(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		m := newCluster(t, 1).members[0]
		m.do(t, id, open(time.Minute))
		m.do(t, id, tiers.Op{Kind: tiers.OpCloseSession})
		over := time.Now().Add(endedRetention)
		m.tier.forget(over)
		if got := m.rememberedSessions(); got != 1 {
			t.Fatalf("remembered sessions at the end of the retention = %d, want 1", got)
		}
		m.tier.checkAbsentHosts(over.Add(time.Second))
		if got := m.rememberedSessions(); got != 1 {
			t.Fatalf("remembered sessions after the frequent check = %d, want 1", got)
		}
		m.tier.forget(over.Add(time.Second))
		if got := m.rememberedSessions(); got != 0 {
			t.Errorf("remembered sessions after the retention = %d, want 0", got)
		}
	})
}

// A moved session is not checked while it has no znodes, so a new znode must resume the checks.
func TestReturningSessionReclaimsZnodeCreatedAfterItsMove(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := new(fakeRegister)
		c := newCluster(t, 2, func(cfg *Config) { cfg.Register, cfg.Expire = d, false })
		a, b := c.members[0], c.members[1]
		c.moveSession(id, "/services/first", a, b)
		b.do(t, id, remove("/services/first"))
		<-time.After(2 * moveGracePeriod)
		b.do(t, id, create("/services/second", tiers.Ephemeral))
		c.awaitEverywhere("/services/second", true)
		d.set(func() { d.allActive = true })
		c.until("m1 takes over the znode", func() bool {
			return a.record("/services/second").Host == a.tier.origin
		})
	})
}

func TestMovedSessionIsForgottenAfterRetention(t *testing.T) {
	s := newReplicaSet(t, 2, tiers.Ephemeral, nil)
	m := s.replicas[0]
	s.start(m)
	s.run("b move, a<b")
	moved := m.tier.writer.moved[ownerSession]
	for _, step := range []struct {
		age  time.Duration
		want int
	}{{endedRetention, 1}, {endedRetention + time.Second, 0}} {
		m.tier.writer.forgetSessions(moved.Add(step.age))
		if got := m.rememberedSessions(); got != step.want {
			t.Errorf("remembered sessions %v after the move = %d, want %d", step.age, got, step.want)
		}
	}
}
