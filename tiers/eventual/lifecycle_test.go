package eventual

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// deadlineHook is a context that calls a function whenever its deadline is read.
type deadlineHook struct {
	context.Context
	onDeadline func()
}

func (c deadlineHook) Deadline() (time.Time, bool) {
	c.onDeadline()
	return c.Context.Deadline()
}

// memberlist panics if Leave is called after Shutdown. The hook starts Close at the last moment
// before the call, when the timeout is computed.
func TestCloseDuringLeaveDoesNotPanic(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tier := newCluster(t, 2).members[0].tier
		var closing sync.WaitGroup
		defer closing.Wait()
		ctx := deadlineHook{t.Context(), func() {
			closing.Go(func() {
				if err := tier.Close(); err != nil {
					t.Errorf("Close() = %v, want nil", err)
				}
			})
			synctest.Wait()
		}}
		if err := tier.gossip.leave(ctx); err != nil && !errors.Is(err, errClosed) {
			t.Errorf("leave() = %v, want nil or %v", err, errClosed)
		}
	})
}

func TestConcurrentLeaveSetMetaAndCloseReturn(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tier := newCluster(t, 3).members[0].tier
		var calls sync.WaitGroup
		for _, call := range []func() error{
			func() error { return tier.SetMeta([]byte("a")) },
			func() error { return tier.SetMeta([]byte("b")) },
			func() error { return tier.Leave(t.Context()) },
			func() error { return tier.Leave(t.Context()) },
		} {
			calls.Go(func() {
				err := call()
				if err != nil && !errors.Is(err, errClosed) && !errors.Is(err, errLeft) {
					t.Errorf("error = %v, want nil, %q or %q", err, errClosed, errLeft)
				}
			})
		}
		synctest.Wait()
		if err := tier.Close(); err != nil {
			t.Errorf("Close() = %v, want nil", err)
		}
		calls.Wait()
	})
}

func TestSetMetaAndJoinFailAfterLeave(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		tier := c.members[0].tier
		if err := tier.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		// After 30 seconds, memberlist deletes its own record, which UpdateNode dereferences.
		<-time.After(time.Minute)
		if err := tier.Join(c.members[1].tier.Addr()); !errors.Is(err, errLeft) {
			t.Errorf("Join() = %v, want %v", err, errLeft)
		}
		if err := tier.SetMeta([]byte("voter")); !errors.Is(err, errLeft) {
			t.Errorf("SetMeta() = %v, want %v", err, errLeft)
		}
		if err := tier.Leave(t.Context()); err != nil {
			t.Errorf("second Leave() = %v, want nil", err)
		}
	})
}

func TestGossipCallsFailAfterClose(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		tier := c.members[0].tier
		c.stop(c.members[0])
		for name, err := range map[string]error{
			"Join":    tier.Join(c.members[1].tier.Addr()),
			"SetMeta": tier.SetMeta([]byte("voter")),
			"Leave":   tier.Leave(t.Context()),
		} {
			if !errors.Is(err, errClosed) {
				t.Errorf("%s() = %v, want %v", name, err, errClosed)
			}
		}
	})
}

func TestWritesFailAfterClose(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const old, added = "/services/old", "/services/added"
		c := newCluster(t, 1)
		m := c.members[0]
		m.do(t, 0, create(old, tiers.Persistent))
		tier, importer := m.tier, m.tier.Importer()
		c.stop(m)
		before := tier.Stats()

		submit := func(op tiers.Op) error {
			_, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: id, Ops: []tiers.Op{op}})
			return err
		}
		znodes := []Imported{{Path: added, ACL: tiers.OpenACL}}
		_, restoreErr := importer.Restore(znodes)
		for name, err := range map[string]error{
			"open session": submit(open(time.Minute)),
			"create":       submit(create(added, tiers.Persistent)),
			"setData":      submit(dataOp(old, 1)),
			"delete":       submit(remove(old)),
			"import":       importer.Write(znodes),
			"Restore":      restoreErr,
			"RestoreIf":    importer.RestoreIf(&znodes[0], tiers.Stat{}),
		} {
			if !errors.Is(err, tiers.ErrClosed) {
				t.Errorf("%s = %v, want ErrClosed", name, err)
			}
		}
		if got := tier.Stats(); got != before {
			t.Errorf("Stats() after the rejected writes = %+v, want %+v", got, before)
		}
	})
}

func TestCloseSavesEveryAcknowledgedWrite(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, disks)
		m := c.members[0]
		tier, started := m.tier, make(chan struct{})
		var acknowledged []string
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := range 2000 {
				op := create(fmt.Sprint("/services/", i), tiers.Persistent)
				if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err == nil {
					acknowledged = append(acknowledged, op.Path)
				}
				if i == 10 {
					close(started)
				}
				runtime.Gosched()
			}
		})
		<-started
		c.stop(m)
		writer.Wait()

		c.start(m)
		for _, path := range acknowledged {
			if !m.has(t, path) {
				t.Fatalf("%s is missing after the restart, although its create succeeded", path)
			}
		}
	})
}

// memberlist's incarnation number restarts at 1, and peers ignore announcements with a lower number
// than the one that they have recorded (hashicorp/memberlist 311).
func TestRestartedMemberOverridesHigherIncarnation(t *testing.T) {
	for _, downtime := range []time.Duration{0, 15 * time.Second, 2 * time.Minute} {
		t.Run(fmt.Sprint("down for ", downtime), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				m := c.members[0]
				for i := range 20 { // each update increments the incarnation number
					if err := m.tier.SetMeta(fmt.Append(nil, "old ", i)); err != nil {
						t.Fatal(err)
					}
				}
				c.stop(m)
				<-time.After(downtime)
				c.options = append(c.options, func(cfg *Config) { cfg.Meta = []byte("new") })
				m.noSeeds = true // without seeds, the member depends on its peers to reconnect
				c.start(m)
				for _, peer := range c.members[1:] {
					c.until(peer.name+" has the restarted member's metadata", func() bool {
						got := peer.memberInfo(m.name)
						return got.State == Alive && string(got.Meta) == "new"
					})
				}
			})
		})
	}
}

// memberlist processes packets before Create has recorded the local member. An announcement from
// the member's previous run could then replace that record (hashicorp/memberlist 180).
func TestTransportDeliversNoPacketBeforeStart(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const addr = "10.0.0.1:7400"
		port, err := peernet.Open(simnet.New(1).Host("10.0.0.1"), addr, peernet.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()
		tr := newTransport(port, addr)
		defer func() {
			if err := tr.Shutdown(); err != nil {
				t.Errorf("Shutdown() = %v, want nil", err)
			}
		}()
		if _, err := tr.WriteTo([]byte("early"), addr); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		if n := len(tr.PacketCh()); n != 0 {
			t.Fatalf("%d packets were delivered before start, want 0", n)
		}
		tr.start()
		if p := <-tr.PacketCh(); string(p.Buf) != "early" {
			t.Errorf("packet = %q, want %q", p.Buf, "early")
		}
	})
}

// memberlist's queue can drop a broadcast (hashicorp/memberlist 263 and 324). The periodic exchange
// of the full member list must deliver the update instead.
func TestMetadataArrivesWithoutBroadcast(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		// Without probes, a suspicion cannot cause another announcement.
		c := newCluster(t, 3, func(cfg *Config) { cfg.ProbeInterval = time.Hour })
		m := c.members[0]
		c.net.SetLoss(1)
		if err := m.tier.SetMeta([]byte("voter")); err != nil {
			t.Fatal(err)
		}
		for _, peer := range c.members[1:] {
			c.until(peer.name+" has the new metadata", func() bool {
				return string(peer.memberInfo(m.name).Meta) == "voter"
			})
		}
	})
}
