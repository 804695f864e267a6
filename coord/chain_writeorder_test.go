package coord

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

const orderAgentHost, orderRelayHost = "10.0.1.1", "10.0.1.2"

// orderFixture is a three-member testCluster. The follower is the member that tests partition.
type orderFixture struct {
	*testCluster
	leader, follower, other *testMember
}

// endpoint is a member or an agent.
type endpoint struct {
	tier     tiers.Tier
	sessions tiers.Sessions
}

func (m *testMember) endpoint() endpoint { return endpoint{m.current().Tier(), m.current().Sessions()} }

// withOrderFixture runs f as a subtest on fake time.
func withOrderFixture(t *testing.T, name string, f func(*testing.T, *orderFixture)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		faketime.Test(t, func(t *testing.T) {
			c := &orderFixture{testCluster: newTestCluster(t, 1, 3, nil)}
			t.Cleanup(c.close)
			putValue(t, c.members[0].current(), "/x", "initial")
			c.leader = c.member(c.Leader())
			rest := slices.DeleteFunc(slices.Clone(c.members),
				func(m *testMember) bool { return m == c.leader })
			c.follower, c.other = rest[0], rest[1]
			time.Sleep(3 * time.Second) // let the members commit their settings
			f(t, c)
		})
	})
}

// entry returns the follower, or an agent or a relay's agent that is connected to the follower.
func (c *orderFixture) entry(kind string) endpoint {
	if kind == "member" {
		return c.follower.endpoint()
	}
	upstream := c.follower.host + ":7400"
	if kind == "relay" {
		failOnError(c.t, c.openAgent(orderRelayHost, "", upstream).Ready(c.t.Context()))
		upstream = orderRelayHost + ":7400"
	}
	a := c.openAgent(orderAgentHost, "", upstream)
	failOnError(c.t, a.Ready(c.t.Context()))
	return endpoint{a.Tier(), a.Sessions()}
}

// isolate partitions a host and the agents from all other members.
func (c *orderFixture) isolate(host string) {
	inside, outside := []string{orderAgentHost, orderRelayHost}, []string(nil)
	for _, m := range c.members {
		if m.host == host {
			inside = append(inside, m.host)
		} else {
			outside = append(outside, m.host)
		}
	}
	c.net.Partition(inside, outside)
}

// holder is a client that holds a session.
type holder struct {
	tiers.Lease
	t  *testing.T
	at endpoint
}

func (c *orderFixture) open(at endpoint) *holder {
	c.t.Helper()
	l, err := at.sessions.Open(c.t.Context(), 40*time.Second, func(error) {})
	failOnError(c.t, err)
	return &holder{l, c.t, at}
}

func (h *holder) tryResume(at endpoint) (*holder, error) {
	l, err := at.sessions.Attach(h.t.Context(), h.ID, h.Password[:], h.Timeout, func(error) {})
	return &holder{l, h.t, at}, err
}

// resume attaches the session at another endpoint, retrying as a client would.
func (h *holder) resume(at endpoint) (next *holder) {
	h.t.Helper()
	until(h.t, "the session is resumed", func() bool {
		var err error
		if next, err = h.tryResume(at); !errors.Is(err, tiers.ErrUnavailable) {
			failOnError(h.t, err)
		}
		return err == nil
	})
	return next
}

func (h *holder) submit(op tiers.Op) *tiers.Pending {
	txn := tiers.Txn{Session: h.ID, Pipeline: h.Pipeline, Ops: []tiers.Op{op}}
	return h.at.tier.Submit(h.t.Context(), txn)
}

func (h *holder) do(op tiers.Op) error {
	_, err := h.submit(op).Wait(h.t.Context())
	return err
}

// close closes the session, and reports whether a quorum confirmed that.
func (h *holder) close() (confirmed bool) {
	h.t.Helper()
	r, err := h.at.sessions.Close(h.t.Context(), h.Lease).Wait(h.t.Context())
	failOnError(h.t, err)
	return r.Zxid >= 0
}

func (c *orderFixture) read(m *testMember, want tiers.Want) (v tiers.View) {
	c.t.Helper()
	until(c.t, "/x is readable", func() bool {
		var err error
		v, err = m.current().Tier().Read(c.t.Context(), tiers.Query{Path: "/x", Want: want})
		return err == nil
	})
	return v
}

func (c *orderFixture) expectValue(m *testMember, want string) {
	c.t.Helper()
	if got := string(c.read(m, tiers.WantData).Data); got != want {
		c.t.Errorf("/x = %q, want %q", got, want)
	}
}

// If a partition drops one of a session's pipelined writes, none of the following ones may be
// applied.
func TestPipelinedWritesAreAppliedWithoutGapsAcrossPartition(t *testing.T) {
	t.Parallel()
	for k, kind := range []string{"member", "agent", "relay"} {
		for _, strict := range []bool{true, false} {
			for i, outage := range []time.Duration{6500 * time.Millisecond, 7200 * time.Millisecond} {
				// Level 1 has one case for each kind, and covers each other value.
				if longtest.Level1() && (strict != (k == 1) || i != min(k, 1)) {
					continue
				}
				name := fmt.Sprintf("%s/strict %v/%v", kind, strict, outage)
				withOrderFixture(t, name, func(t *testing.T, c *orderFixture) {
					testPrefix(t, c, c.open(c.entry(kind)), strict, outage)
				})
			}
		}
	}
}

func testPrefix(t *testing.T, c *orderFixture, h *holder, strict bool, outage time.Duration) {
	if !strict {
		h.Pipeline = nil
	}
	c.isolate(c.follower.host)
	time.AfterFunc(outage, c.net.Heal)
	time.Sleep(time.Second)
	var names []string
	for i := range 25 {
		names = append(names, fmt.Sprintf("%02d", i))
		h.submit(createOp("/x/"+names[i], ""))
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(outage + 5*time.Second)
	applied := c.read(c.leader, tiers.WantChildren).Children
	if !slices.Equal(applied, names[:len(applied)]) {
		t.Fatalf("applied creates = %v, want a prefix of 00 to 24", applied)
	}
	err := h.do(setOp("/x", "later"))
	switch {
	case !strict:
		failOnError(t, err)
	case len(applied) < len(names) && !errors.Is(err, tiers.ErrUnavailable):
		t.Errorf("write after a dropped write returned %v, want ErrUnavailable", err)
	default:
		failOnError(t, h.resume(h.at).do(setOp("/x", "later")))
	}
}

func TestEventualWriteSucceedsAfterStrongWriteFailsWithoutQuorum(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"member", "agent"} {
		withOrderFixture(t, kind, func(t *testing.T, c *orderFixture) {
			h := c.open(c.entry(kind))
			c.isolate(c.follower.host)
			time.Sleep(8 * time.Second)
			if err := h.do(setOp("/x", "dropped")); !errors.Is(err, tiers.ErrUnavailable) {
				t.Fatalf("write without a quorum returned %v, want ErrUnavailable", err)
			}
			failOnError(t, h.do(createOp("/services/a", "")))
		})
	}
}

func TestRejectedWriteDoesNotStopPipeline(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"member", "agent"} {
		withOrderFixture(t, kind, func(t *testing.T, c *orderFixture) {
			h := c.open(c.entry(kind))
			rejected := h.submit(createOp("/x", ""))
			failOnError(t, h.do(setOp("/x", "second")))
			if _, err := rejected.Wait(t.Context()); !errors.Is(err, tiers.ErrNodeExists) {
				t.Errorf("create of an existing znode returned %v, want ErrNodeExists", err)
			}
		})
	}
}

func TestDelayedWriteOfOldConnectionDoesNotOverwriteNewerWrite(t *testing.T) {
	t.Parallel()
	for _, resumed := range []bool{false, true} {
		name := fmt.Sprint("resumed ", resumed)
		withOrderFixture(t, name, func(t *testing.T, c *orderFixture) {
			h := c.open(c.follower.endpoint())
			if resumed { // its delayed write is then preceded by a registration
				h = h.resume(c.follower.endpoint())
			}
			c.isolate(c.follower.host)
			h.submit(setOp("/x", "old"))
			failOnError(t, h.resume(c.leader.endpoint()).do(setOp("/x", "new")))
			c.net.Heal()
			time.Sleep(10 * time.Second)
			c.expectValue(c.follower, "new")
		})
	}
}

func TestOldConnectionCannotWriteAfterSessionResumesAtSameServer(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"member", "agent"} {
		withOrderFixture(t, kind, func(t *testing.T, c *orderFixture) {
			old := c.open(c.entry(kind))
			failOnError(t, old.resume(old.at).do(setOp("/x", "new")))
			for _, op := range []tiers.Op{setOp("/x", "old"), createOp("/services/a", "")} {
				if err := old.do(op); !errors.Is(err, tiers.ErrSessionMoved) {
					t.Errorf("write to %s returned %v, want ErrSessionMoved", op.Path, err)
				}
			}
		})
	}
}

// The agent does not notice that its client has left, and reattaches the session when it returns.
func TestReturningAgentDoesNotReplayWrite(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"same member", "other member", "member that dies"} {
		withOrderFixture(t, next, func(t *testing.T, c *orderFixture) {
			old := c.open(c.entry("agent"))
			c.isolate(orderAgentHost)
			c.net.Reset(orderAgentHost, c.follower.host)
			stale := old.submit(setOp("/x", "old"))
			host := c.other
			if next == "same member" {
				host = c.follower
			}
			h := old.resume(host.endpoint())
			failOnError(t, h.do(setOp("/x", "new")))
			if next == "member that dies" {
				c.Kill(host.name, 0)
			}
			c.net.Heal()
			if _, err := stale.Wait(t.Context()); !errors.Is(err, tiers.ErrSessionMoved) {
				t.Errorf("write of the previous connection returned %v, want ErrSessionMoved", err)
			}
			c.expectValue(c.leader, "new")
			if next != "member that dies" {
				failOnError(t, h.do(setOp("/x", "still held")))
			}
		})
	}
}

// While its agent is partitioned, a client resumes its session at a member without writing there.
// The agent's pending write must be dropped after healing.
func TestReconnectingAgentDoesNotReclaimMovedSession(t *testing.T) {
	t.Parallel()
	withOrderFixture(t, "agent", func(t *testing.T, c *orderFixture) {
		old := c.open(c.entry("agent"))
		c.isolate(orderAgentHost)
		c.net.Reset(orderAgentHost, c.follower.host)
		old.submit(setOp("/x", "old"))
		h := old.resume(c.other.endpoint())
		c.net.Heal()
		time.Sleep(8 * time.Second)
		c.expectValue(c.leader, "initial")
		failOnError(t, h.do(setOp("/x", "still held")))
	})
}

func TestAgentDropsWritesOfDetachedClient(t *testing.T) {
	t.Parallel()
	withOrderFixture(t, "agent", func(t *testing.T, c *orderFixture) {
		old := c.open(c.entry("agent"))
		c.isolate(orderAgentHost)
		c.net.Reset(orderAgentHost, c.follower.host)
		old.submit(setOp("/x", "old"))
		old.at.sessions.Detach(old.Lease)
		failOnError(t, old.resume(c.follower.endpoint()).do(setOp("/x", "new")))
		c.net.Heal() // the agent returns to the member that hosts the session
		c.net.Partition([]string{orderAgentHost}, []string{c.leader.host, c.other.host})
		time.Sleep(8 * time.Second)
		c.expectValue(c.leader, "new")
	})
}

func TestConnectingReadingAndClosingNeedNoLogEntry(t *testing.T) {
	t.Parallel()
	withOrderFixture(t, "member", func(t *testing.T, c *orderFixture) {
		before := c.read(c.leader, tiers.WantStat).Zxid
		c.open(c.follower.endpoint()).close()
		h := c.open(c.follower.endpoint()).resume(c.other.endpoint())
		c.isolate(c.other.host)
		h = h.resume(c.leader.endpoint())
		_, err := h.at.tier.Read(t.Context(), tiers.Query{Path: "/x", Session: h.ID})
		failOnError(t, err)
		time.Sleep(3 * time.Second)
		if after := c.read(c.leader, tiers.WantStat).Zxid; after != before {
			t.Errorf("zxid advanced from %v to %v, want no commit", before, after)
		}
	})
}

func TestClosedSessionCannotBeResumed(t *testing.T) {
	t.Parallel()
	scenarios := map[string]func(*orderFixture, *holder){
		"closed after a handover": func(c *orderFixture, h *holder) {
			h.resume(c.other.endpoint()).close()
		},
		"host dies": func(c *orderFixture, h *holder) {
			h.close()
			c.Kill(c.follower.name, 0)
		},
		"registered": func(c *orderFixture, h *holder) {
			h = h.resume(h.at)
			failOnError(c.t, h.do(setOp("/x", "written")))
			h.close()
		},
		"previous host was partitioned": func(c *orderFixture, h *holder) {
			c.isolate(c.follower.host)
			h.resume(c.leader.endpoint()).close()
			c.net.Heal()
			time.Sleep(10 * time.Second)
			if err := h.do(createOp("/services/a", "")); err == nil {
				c.t.Error("the first connection can still write")
			}
		},
		"all members restart": func(c *orderFixture, h *holder) {
			h.resume(h.at).close()
			for _, m := range c.members {
				c.Stop(m.name)
			}
			c.startAll()
		},
		"closed without a quorum": func(c *orderFixture, h *holder) {
			h = h.resume(h.at)
			c.isolate(c.follower.host)
			time.Sleep(4 * time.Second)
			h.close()
			c.net.Heal()
			time.Sleep(10 * time.Second)
		},
	}
	for name, scenario := range scenarios {
		for _, kind := range []string{"agent", "member"} {
			if longtest.Level1() && (kind == "agent") != (name == "closed without a quorum") {
				continue
			}
			withOrderFixture(t, name+"/"+kind,
				func(t *testing.T, c *orderFixture) {
					h := c.open(c.entry(kind))
					scenario(c, h)
					for _, m := range []*testMember{c.other, c.leader, c.follower} {
						if !c.Running(m.name) {
							continue
						}
						if _, err := h.tryResume(m.endpoint()); !errors.Is(err, tiers.ErrSessionExpired) {
							t.Errorf("resuming at %s returned %v, want ErrSessionExpired", m.name, err)
						}
					}
				})
		}
	}
}

func TestSessionCloseIsConfirmedOnlyWithQuorum(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"agent", "member"} {
		for _, outage := range []time.Duration{0, time.Millisecond, 4 * time.Second} {
			if longtest.Level1() && outage == 4*time.Second {
				continue
			}
			withOrderFixture(t, fmt.Sprint(kind, "/", outage),
				func(t *testing.T, c *orderFixture) {
					entry := c.entry(kind)
					unregistered, registered := c.open(entry), c.open(entry)
					registered = registered.resume(registered.at)
					if outage > 0 {
						c.Kill(c.leader.name, 0)
						c.Kill(c.other.name, 0)
						time.Sleep(outage)
					}
					for i, h := range []*holder{unregistered, registered} {
						if got, want := h.close(), outage == 0; got != want {
							t.Errorf("close of session %d: confirmed = %v, want %v", i, got, want)
						}
					}
				})
		}
	}
}

func TestPipelinedEventualWriteFailsIfAgentLosesPreviousWrite(t *testing.T) {
	t.Parallel()
	for _, strict := range []bool{true, false} {
		withOrderFixture(t, fmt.Sprint("strict ", strict), func(t *testing.T, c *orderFixture) {
			h := c.open(c.entry("agent"))
			if !strict {
				h.Pipeline = nil
			}
			failOnError(t, h.do(createOp("/services/a", "")))
			c.isolate(orderAgentHost)
			sequential := createOp("/services/a/n-", "")
			sequential.Mode = tiers.PersistentSequential
			first, second := h.submit(sequential), h.submit(createOp("/services/a/ready", ""))
			time.Sleep(10 * time.Millisecond)
			c.net.Reset(orderAgentHost, c.follower.host)
			c.net.Heal()
			if _, err := first.Wait(t.Context()); !errors.Is(err, tiers.ErrUnknownOutcome) {
				t.Fatalf("sequential create returned %v, want ErrUnknownOutcome", err)
			}
			if _, err := second.Wait(t.Context()); err == nil {
				t.Error("the write after the lost one succeeded, want an error")
			}
			if err := h.do(createOp("/services/b", "")); (err != nil) != strict {
				t.Errorf("a new write returned %v, want an error only in a strict pipeline", err)
			}
			failOnError(t, h.resume(h.at).do(createOp("/services/c", "")))
		})
	}
}

// A restarted member replays its log only once there is a quorum. A session submits one write
// before the replay and one after it. The second must not be applied without the first.
func TestPipelinedWritesAreAppliedWithoutGapsAcrossLogReplay(t *testing.T) {
	t.Parallel()
	withOrderFixture(t, "member", func(t *testing.T, c *orderFixture) {
		h := c.open(c.follower.endpoint()).resume(c.other.endpoint())
		failOnError(t, h.do(setOp("/x", "registers the session")))
		for _, m := range c.members {
			c.Kill(m.name, 0)
		}
		failOnError(t, c.Start(c.follower.name))
		time.Sleep(3 * time.Second)
		h = h.resume(c.follower.endpoint())
		h.submit(createOp("/x/0", ""))
		failOnError(t, c.Start(c.leader.name))
		c.read(c.follower, tiers.WantData)
		h.submit(createOp("/x/1", ""))
		time.Sleep(10 * time.Second)
		applied := c.read(c.leader, tiers.WantChildren).Children
		if !slices.Equal(applied, []string{"0", "1"}[:len(applied)]) {
			t.Errorf("applied creates = %v, want a prefix of [0 1]", applied)
		}
	})
}
