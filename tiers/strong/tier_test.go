package strong

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestWritesAreVisibleAtEveryMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		for _, m := range c.members {
			m.do(t, 0, create("/"+m.name, "by "+m.name, tiers.Persistent))
			for _, reader := range c.members {
				if got := reader.get(t, "/"+m.name); got != "by "+m.name {
					t.Errorf("read at %s = %q, want the value written by %s",
						reader.name, got, m.name)
				}
			}
		}
		if a, b := c.members[0].tier.Key(), c.members[2].tier.Key(); len(a) != 32 ||
			!slices.Equal(a, b) {
			t.Errorf("cluster keys = %x and %x, want the same 32 bytes", a, b)
		}
	})
}

func TestSingleMemberKeepsStateAcrossRestart(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		m := c.members[0]
		m.do(t, 0, create("/a", "1", tiers.Persistent))
		c.stop(m)
		c.start(m)
		c.ready(m)
		if got := m.get(t, "/a"); got != "1" {
			t.Errorf("/a after a restart = %q, want 1", got)
		}
		if n, inc, ok := m.tier.Number(); n != 1 || inc != 2 || !ok {
			t.Errorf("Number() = %d, %d, %v; want 1, 2, true", n, inc, ok)
		}
	})
}

// A pipelined read observes exactly the writes before it, even while later writes are in flight.
func TestFollowPreservesPipelineOrder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		for _, follow := range []func(
			context.Context, tiers.Query, *tiers.Pending,
		) *tiers.Pending{m.tier.Follow, m.tier.FollowLocal} {
			var reads []*tiers.Pending
			var last *tiers.Pending
			for i := range 50 {
				last = m.tier.Submit(
					t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", fmt.Sprint(i))}},
				)
				reads = append(
					reads, follow(t.Context(), tiers.Query{Path: "/x", Want: tiers.WantData}, last),
				)
			}
			for i, p := range reads {
				r, err := p.Wait(t.Context())
				if err != nil || string(r.View.Data) != fmt.Sprint(i) {
					t.Fatalf("read %d = %q, %v; want %d", i, r.View.Data, err, i)
				}
			}
		}
	})
}

// Writes in flight when the leader fails are retried and applied exactly once, in order.
func TestWritesApplyExactlyOnceAcrossElection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		followers := c.others(leader)
		followers[0].do(t, 0, create("/q", "", tiers.Persistent))

		const each = 400
		names := make([][]string, len(followers))
		var wg sync.WaitGroup
		for i, m := range followers {
			var pending []*tiers.Pending
			for n := range each {
				if n == each/2 && i == 0 {
					c.net.Down(leader.ip)
				}
				pending = append(
					pending,
					m.tier.Submit(
						t.Context(),
						tiers.Txn{
							Ops: []tiers.Op{
								create(
									fmt.Sprintf("/q/%s-", m.name), "", tiers.PersistentSequential,
								),
							},
						},
					),
				)
			}
			wg.Go(func() {
				for n, p := range pending {
					r, err := p.Wait(t.Context())
					if err != nil {
						t.Errorf("at %s, create %d = %v, want success", m.name, n, err)
						return
					}
					names[i] = append(names[i], strings.TrimPrefix(r.Results[0].Path, "/q/"))
				}
			})
		}
		wg.Wait()
		v, err := followers[1].tier.Read(
			t.Context(), tiers.Query{Path: "/q", Want: tiers.WantChildren},
		)
		if err != nil {
			t.Fatal(err)
		}
		if len(v.Children) != 2*each {
			t.Errorf("/q has %d children, want %d", len(v.Children), 2*each)
		}
		for i, m := range followers {
			if !slices.IsSorted(names[i]) {
				t.Errorf("creates at %s = %v, want ascending order", m.name, names[i])
			}
			for _, n := range names[i] {
				if !slices.Contains(v.Children, n) {
					t.Errorf("%s was acknowledged and is lost", n)
				}
			}
		}
	})
}

// An isolated leader rejects requests instead of serving stale data, while the majority continues.
func TestIsolatedLeaderServesNoStaleReads(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		old := c.leader("")
		rest := c.others(old)
		old.do(t, 0, create("/x", "old", tiers.Persistent))

		c.net.Partition([]string{old.ip}, []string{rest[0].ip, rest[1].ip})
		var stale sync.WaitGroup
		for range 20 {
			stale.Go(func() {
				if v, err := old.tier.Read(
					t.Context(), tiers.Query{Path: "/x", Want: tiers.WantData},
				); err == nil && string(v.Data) == "old" {
					t.Errorf("Read at the isolated leader = %q, want ErrUnavailable", v.Data)
				} else if err != nil && !errors.Is(err, tiers.ErrUnavailable) {
					t.Errorf("Read at the isolated leader = %v, want ErrUnavailable", err)
				}
			})
		}
		c.leader(old.name)
		rest[0].do(t, 0, set("/x", "new"))
		stale.Wait()
		if _, err := tiers.Do(
			t.Context(), old.tier, tiers.Txn{Ops: []tiers.Op{set("/x", "lost")}},
		); !errors.Is(err, tiers.ErrUnavailable) && !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("write at the isolated leader = %v, want ErrUnavailable or ErrUnknownOutcome",
				err)
		}
		c.net.Heal()
		c.ready(old)
		if got := old.get(t, "/x"); got != "new" && got != "lost" {
			t.Errorf("/x after the partition healed = %q, want new or lost", got)
		}
	})
}

// A session survives a leader change while its host reports heartbeats, and expires one timeout
// after the last heartbeat.
func TestSessionExpiresOneTimeoutAfterLastHeartbeat(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		host := c.others(leader)[0]
		const id, timeout = tiers.SessionID(77), 4 * time.Second
		host.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: timeout})
		host.do(t, id, create("/e", "", tiers.Ephemeral))

		ended := make(chan time.Time, 1)
		host.tier.OnSessionEnd(func(tiers.SessionID) { ended <- time.Now() })
		for i := range 20 {
			host.tier.Touch(id)
			<-time.After(time.Second)
			if i == 5 {
				c.stop(leader)
			}
		}
		if _, state := host.tier.Lookup(id); state != SessionLive {
			t.Fatalf("session state despite heartbeats = %v, want live", state)
		}
		if age := time.Since(host.tier.Renewed(id)); age > 2*time.Second {
			t.Errorf("the last renewal was %v ago, want at most 2s", age)
		}
		host.tier.Touch(id)
		last := time.Now()
		at := <-ended
		if d := at.Sub(last); d < timeout || d > timeout+time.Second {
			t.Errorf("the session expired %v after its last heartbeat, want %v plus at most 1s",
				d, timeout)
		}
		if _, err := host.tier.Read(
			t.Context(), tiers.Query{Path: "/e"},
		); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Read of the ephemeral znode = %v, want ErrNoNode", err)
		}
		if _, err := tiers.Do(
			t.Context(), host.tier,
			tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: timeout}}},
		); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("reopening the session = %v, want ErrSessionExpired", err)
		}
	})
}

// An isolated leader expires no sessions. The majority expires those that the isolated member
// hosts.
func TestOnlyMajorityExpiresSessions(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		rest := c.others(leader)
		leader.do(t, 5, tiers.Op{Kind: tiers.OpOpenSession, Timeout: 2 * time.Second})
		rest[0].do(t, 6, tiers.Op{Kind: tiers.OpOpenSession, Timeout: 2 * time.Second})
		c.net.Partition([]string{leader.ip}, []string{rest[0].ip, rest[1].ip})
		for range 10 {
			leader.tier.Touch(5)
			rest[0].tier.Touch(6)
			<-time.After(500 * time.Millisecond)
		}
		if _, s := leader.tier.Lookup(6); s != SessionLive {
			t.Errorf("the majority's session at the isolated leader = %v, want live", s)
		}
		if _, s := rest[1].tier.Lookup(6); s != SessionLive {
			t.Errorf("the majority's session in the majority = %v, want live", s)
		}
		if _, s := rest[1].tier.Lookup(5); s != SessionEnded {
			t.Errorf("the isolated host's session in the majority = %v, want ended", s)
		}
	})
}

func TestAddJoinsVotersAndNonVoters(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		first := c.members[0]
		if err := first.tier.Bootstrap(
			[]Server{{Name: first.name, Address: first.ip + ":7400", Voter: true}},
		); err != nil {
			t.Fatal(err)
		}
		c.ready(first)
		first.do(t, 0, create("/a", "1", tiers.Persistent))
		for i, m := range c.members[1:] {
			if err := first.tier.Add(
				t.Context(), Server{Name: m.name, Address: m.ip + ":7400", Voter: i == 0},
			); err != nil {
				t.Fatal(err)
			}
			c.ready(m)
			if got := m.get(t, "/a"); got != "1" {
				t.Errorf("/a at %s = %q, want 1", m.name, got)
			}
			m.do(t, 0, create("/"+m.name, "", tiers.Persistent))
		}
		voters := 0
		for _, s := range first.tier.Servers() {
			voters += boolInt(s.Voter)
		}
		if voters != 2 {
			t.Errorf("%d voters, want 2: %v", voters, first.tier.Servers())
		}
	})
}

func TestHandoverTransfersLeadershipQuickly(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		old := c.leader("")
		begun := time.Now()
		if err := old.tier.Handover(t.Context()); err != nil {
			t.Fatal(err)
		}
		next := c.leader(old.name)
		if d := time.Since(begun); d > 100*time.Millisecond {
			t.Errorf("Handover took %v, want at most 100ms", d)
		}
		next.do(t, 0, create("/a", "", tiers.Persistent))
	})
}

func TestCloseFailsPendingRequests(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3) // not bootstrapped, so requests stay pending
		m := c.members[0]
		w := m.tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/", "x")}})
		r := m.tier.Follow(t.Context(), tiers.Query{Path: "/"}, w)
		tier := m.tier
		c.stop(m)
		for _, p := range []*tiers.Pending{w, r} {
			if _, err := p.Wait(t.Context()); !errors.Is(err, tiers.ErrClosed) {
				t.Errorf("pending request after Close = %v, want ErrClosed", err)
			}
		}
		if _, err := tiers.Do(
			t.Context(), tier, tiers.Txn{Ops: []tiers.Op{set("/", "x")}},
		); err == nil {
			t.Error("write after Close succeeded, want an error")
		}
	})
}

// Without a leader, the first request fails after Config.Patience, and later ones fail promptly.
func TestRequestsFailAsUnavailableWithoutLeader(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		m := c.members[0]
		begun := time.Now()
		_, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Ops: []tiers.Op{set("/", "x")}})
		if !errors.Is(err, tiers.ErrUnavailable) || time.Since(begun) < 4*time.Second ||
			time.Since(begun) > 7*time.Second {
			t.Errorf("write returned after %v with %v, want ErrUnavailable after 4s to 7s",
				time.Since(begun), err)
		}
		begun = time.Now()
		if _, err = m.tier.Read(
			t.Context(), tiers.Query{Path: "/"},
		); !errors.Is(err, tiers.ErrUnavailable) || time.Since(begun) > time.Second {
			t.Errorf("Read returned after %v with %v, want ErrUnavailable within 1s",
				time.Since(begun), err)
		}
		c.form()
		m.do(t, 0, create("/a", "", tiers.Persistent))
	})
}
