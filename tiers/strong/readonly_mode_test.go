package strong

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// awaitMode waits until ReadOnly returns the given value, and returns the time that took.
func (m *member) awaitMode(t *testing.T, readOnly bool) time.Duration {
	t.Helper()
	begin := time.Now()
	late := time.After(time.Minute)
	for {
		changed := m.tier.ReadOnlyChanged()
		if m.tier.ReadOnly() == readOnly {
			return time.Since(begin)
		}
		select {
		case <-changed:
		case <-late:
			t.Fatalf("%s did not reach ReadOnly() = %v within a minute", m.name, readOnly)
		}
	}
}

func local(path string) tiers.Query {
	return tiers.Query{Path: path, Want: tiers.WantData, Local: true}
}

// An isolated leader or follower enters read-only mode after the grace period, and leaves it when
// it reaches a quorum again.
func TestIsolatedMemberEntersAndLeavesReadOnlyMode(t *testing.T) {
	for name, ofLeader := range map[string]bool{"Leader": true, "Follower": false} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.form()
				isolated := c.leader("")
				if !ofLeader {
					isolated = c.others(isolated)[0]
				}
				isolated.do(t, 0, create("/x", "before", tiers.Persistent))
				c.isolate(isolated)
				// This read waits for a quorum, and is served locally as soon as read-only mode
				// begins.
				waiting := isolated.tier.Follow(t.Context(), local("/x"), nil)
				took, grace := isolated.awaitMode(t, true), isolated.tier.cfg.ReadOnlyAfter
				if took < grace/2 || took > grace*3/2 {
					t.Errorf("entered read-only mode after %v, want about %v", took, grace)
				}
				begin := time.Now()
				r, err := waiting.Wait(t.Context())
				if err != nil || string(r.View.Data) != "before" ||
					r.View.Staleness < isolated.tier.cfg.ReadOnlyAfter/2 || time.Since(begin) > 0 {
					t.Errorf("pending read = %q with staleness %v after %v, %v; want the stale value immediately",
						r.View.Data, r.View.Staleness, time.Since(begin), err)
				}
				other := c.leader(isolated.name)
				other.do(t, 0, set("/x", "after"))
				if other.tier.ReadOnly() {
					t.Error("ReadOnly() = true in the majority, want false")
				}

				v, err := isolated.tier.Read(t.Context(), local("/x"))
				if err != nil || string(v.Data) != "before" || v.Staleness == 0 ||
					time.Since(begin) > time.Second {
					t.Errorf("local read = %q with staleness %v, %v; want the stale value within a second",
						v.Data, v.Staleness, err)
				}
				fresh := local("/x")
				fresh.Fresh = true
				if _, err := isolated.tier.Read(t.Context(), fresh); !errors.Is(
					err, tiers.ErrUnavailable,
				) {
					t.Errorf("fresh read = %v, want ErrUnavailable", err)
				}
				ahead := local("/x")
				ahead.AtLeast = v.Zxid + 1
				if _, err := isolated.tier.Follow(
					t.Context(), ahead, nil,
				).Wait(t.Context()); !errors.Is(
					err, tiers.ErrUnavailable,
				) {
					t.Errorf("read of a future zxid = %v, want ErrUnavailable", err)
				}

				// Once Config.Patience has elapsed, linearizable reads fail immediately.
				<-time.After(isolated.tier.cfg.Patience)
				begin = time.Now()
				if _, err := isolated.tier.Read(
					t.Context(), tiers.Query{Path: "/x"},
				); !errors.Is(err, tiers.ErrUnavailable) || time.Since(begin) > 0 {
					t.Errorf("linearizable read = %v after %v, want ErrUnavailable immediately",
						err, time.Since(begin))
				}

				c.net.Heal()
				t.Logf("read-only mode ends %v after the heal", isolated.awaitMode(t, false))
				if v, err := isolated.tier.Read(t.Context(), local("/x")); err != nil ||
					string(v.Data) != "after" || v.Staleness != 0 {
					t.Errorf("read after the partition healed = %q with staleness %v, %v; want the current value",
						v.Data, v.Staleness, err)
				}
				isolated.do(t, 0, set("/x", "again"))
			})
		})
	}
}

// A read that follows a write in flight when read-only mode begins waits for that write, but not
// for a quorum of its own.
func TestReadOnlyReadWaitsOnlyForPrecedingWrite(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		isolated := c.others(c.leader(""))[0]
		isolated.do(t, 0, create("/x", "before", tiers.Persistent))
		c.isolate(isolated)
		begin := time.Now()
		write := isolated.tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", "lost?")}})
		early := isolated.tier.Follow(t.Context(), local("/x"), write)
		isolated.awaitMode(t, true)
		late := isolated.tier.Follow(t.Context(), local("/x"), write)
		unrelated, err := isolated.tier.Follow(t.Context(), local("/x"), nil).Wait(t.Context())
		if err != nil || string(unrelated.View.Data) != "before" ||
			time.Since(begin) > 3*time.Second {
			t.Errorf("independent read = %q, %v after %v; want the old value within 3s",
				unrelated.View.Data, err, time.Since(begin))
		}
		if _, err := write.Wait(t.Context()); !errors.Is(err, tiers.ErrUnknownOutcome) &&
			!errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("write = %v, want ErrUnknownOutcome or ErrUnavailable", err)
		}
		for _, p := range []*tiers.Pending{early, late} {
			if r, err := p.Wait(t.Context()); err != nil || string(r.View.Data) != "before" {
				t.Errorf("read after the write = %q, %v; want the old value", r.View.Data, err)
			}
		}
		if took := time.Since(begin); took > 2*isolated.tier.cfg.Patience {
			t.Errorf("reads returned after %v, want at most 2*Patience", took)
		}
	})
}

func TestElectionsDoNotTriggerReadOnlyMode(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		c.form()
		began := make(map[string]<-chan struct{})
		for _, m := range c.members {
			began[m.name] = m.tier.ReadOnlyChanged()
		}
		lost := make(map[string]bool)
		for range 2 {
			old := c.leader("")
			lost[old.name] = true
			c.net.Down(old.ip)
			next := c.leader(old.name)
			next.do(t, 0, create("/by-"+next.name, "", tiers.Persistent))
			<-time.After(10 * time.Second)
		}
		for _, m := range c.members {
			select {
			case <-began[m.name]:
				if !lost[m.name] {
					t.Errorf("%s entered read-only mode, want only disconnected members to do so",
						m.name)
				}
			default:
				if lost[m.name] {
					t.Errorf("disconnected member %s never entered read-only mode", m.name)
				}
			}
		}
	})
}

// The timer measures how long a member has had no contact. A pause of the member's own process
// counts as at most two ticks.
func TestSilenceTimerDiscountsProcessPauses(t *testing.T) {
	now := time.Now()
	s := silenceTimer{every: time.Second, last: now}
	for i, step := range []struct {
		passed time.Duration
		heard  bool
		want   time.Duration
	}{
		{time.Second, false, time.Second}, {time.Second, false, 2 * time.Second},
		{time.Hour, false, 4 * time.Second},
		{time.Second, true, 0}, {time.Hour, true, 0}, {time.Second, false, time.Second},
	} {
		now = now.Add(step.passed)
		if got := s.tick(now, step.heard); got != step.want {
			t.Errorf("step %d: tick = %v, want %v", i, got, step.want)
		}
	}
}

// When read-only mode ends, the member sends its sessions' heartbeats without waiting for the next
// batch.
func TestHeartbeatsAreSentWhenReadOnlyModeEnds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		isolated := c.others(c.leader(""))[0]
		c.stop(isolated)
		isolated.touch = time.Hour
		c.start(isolated)
		c.ready(isolated)
		id, _ := tiers.NewSessionID(9, 9, 9)
		isolated.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		c.isolate(isolated)
		isolated.awaitMode(t, true)
		isolated.tier.Touch(id)
		touched := time.Now()
		<-time.After(5 * time.Second)
		c.net.Heal()
		isolated.awaitMode(t, false)
		<-time.After(time.Second)
		if got := isolated.tier.Renewed(id); !got.Equal(touched) {
			t.Errorf("Renewed() = %v, want %v", got, touched)
		}
		other := c.leader("")
		if got := other.tier.heartbeats.times.lastSeen(id).Sub(touched); got < -time.Second ||
			got > time.Second {
			t.Errorf("the leader's last heartbeat is %v after the touch, want within a second", got)
		}
	})
}
