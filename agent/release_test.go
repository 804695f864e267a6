package agent_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// holder is an application with two locks in one session.
type holder struct {
	strata.Client
	node           int
	released, kept *lock.Held
}

// withHolder runs f with a holder on a follower, and again with one on an agent of a follower.
func withHolder(t *testing.T, f func(t *testing.T, l *links, h *holder)) {
	for name, onAgent := range map[string]bool{"member": false, "agent": true} {
		if longtest.Level1() && !onAgent {
			continue
		}
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l := newLinks(t, 3, false)
				f(t, l, l.addHolder(l.follower(), onAgent))
			})
		})
	}
}

func (l *links) addHolder(member int, onAgent bool) *holder {
	h := &holder{Client: l.Node(member), node: member}
	if onAgent {
		h.node = l.addAgent(member)
		h.Client = l.Agent(h.node)
	}
	h.released = l.acquire(h, "/locks/released", time.Second)
	h.kept = l.acquire(h, "/locks/kept", time.Second)
	return h
}

// startRelease releases a lock whose delete cannot complete yet.
func (l *links) startRelease(held *lock.Held) {
	l.t.Helper()
	if err := held.Release(l.within(time.Second)); !errors.Is(err, tiers.ErrUnknownOutcome) {
		l.t.Fatalf("Release = %v, want ErrUnknownOutcome", err)
	}
}

func TestStalledWritesEndSessionOnlyForPendingRelease(t *testing.T) {
	withHolder(t, func(t *testing.T, l *links, h *holder) {
		l.degrade(h.node, 0, 1400)
		l.startPut(h, 3000)
		time.Sleep(8 * time.Second)
		l.startRelease(h.released)
		time.Sleep(28 * time.Second)
		wantHeld(t, h.kept)

		l.acquire(l.Node(l.Leader()), "/locks/released", 25*time.Second)
		if err := context.Cause(h.kept.Context()); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("the session's other lock ended with %v, want ErrSessionExpired", err)
		}
	})
}

func TestReleaseOvertakesStalledWriteOfAnotherSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 1, false)
		h := l.addHolder(0, true)
		l.degrade(h.node, 0, 1400)
		h.Tier().Submit(context.Background(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/value", Data: make([]byte, 3000), ACL: tiers.OpenACL},
		}})
		if err := h.released.Release(l.within(10 * time.Second)); err != nil {
			t.Errorf("Release = %v", err)
		}
		wantHeld(t, h.kept)
	})
}

// The cluster commits nothing else, so the member does not notice that it lags.
func TestAgentReleasesThroughAnotherMemberIfItsOwnStalls(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 3, false)
		member := l.follower()
		h := l.addHolder(member, true)
		l.degrade(member, 0, 1400)
		if _, err := data.Put(l.within(time.Second), l.Node(member), "/value", make([]byte, 3000)); err == nil {
			t.Fatal("Put succeeded, want it to stall")
		}
		if err := h.released.Release(l.within(28 * time.Second)); err != nil {
			t.Errorf("Release = %v", err)
		}
		wantHeld(t, h.kept)
	})
}

func TestReleaseBehindSlowUploadEndsNoSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 1, false)
		h := l.addHolder(0, true)
		l.degrade(h.node, 16_000, 0)
		l.startPut(h, 800_000)
		l.startRelease(h.released)
		l.acquire(l.Node(0), "/locks/released", time.Minute)
		wantHeld(t, h.kept)
	})
}

func TestReleaseOnSlowDisksEndsNoSession(t *testing.T) {
	withHolder(t, func(t *testing.T, l *links, h *holder) {
		setDisks := func(f simdisk.Faults) {
			for i := range 3 {
				l.Network(i).(*clustertest.Machine).Disk().Set(f)
			}
		}
		setDisks(simdisk.Faults{Slow: 1200 * time.Millisecond})
		for range 40 {
			l.startPut(h, 10)
			time.Sleep(100 * time.Millisecond)
		}
		l.startRelease(h.released)
		time.Sleep(35 * time.Second)
		setDisks(simdisk.Faults{})
		l.acquire(l.Node(l.Leader()), "/locks/released", 10*time.Second)
		wantHeld(t, h.kept)
	})
}

func TestReleaseBehindSlowForwardingEndsNoSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 3, false)
		h := l.addHolder(l.follower(), false)
		host := l.Host(h.node)
		l.net.SetTaps(func(dialer, _ string) simnet.Tap {
			var busy time.Time // each connection of the member sends 20 kB/s
			return func(b []byte, reply bool) time.Duration {
				if reply || dialer != host {
					return 0
				}
				wait := max(time.Until(busy), 0) + time.Duration(len(b))*time.Second/20_000
				busy = time.Now().Add(wait)
				return wait
			}
		})
		l.net.Reset(host, l.Host(l.Leader()))
		time.Sleep(time.Second)
		l.startPut(h, 800_000)
		l.startRelease(h.released)
		l.acquire(l.Node(l.Leader()), "/locks/released", 2*time.Minute)
		wantHeld(t, h.kept)
	})
}

func TestReleaseDuringOutageEndsNoSession(t *testing.T) {
	for name, onAgent := range map[string]bool{"member": false, "agent": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l := newLinks(t, 3, false)
				node := l.follower()
				open := l.Node(node).NewSession
				if onAgent {
					node = l.addAgent(node)
					open = l.Agent(node).NewSession
				}
				s, err := open(t.Context(), 40*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				released, err := lock.New(s, "/locks/released").Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				l.Isolate(node)
				l.startRelease(released)
				time.Sleep(30 * time.Second)
				l.Heal()
				l.acquire(l.Node(l.Leader()), "/locks/released", 10*time.Second)
				time.Sleep(15 * time.Second)
				if err := context.Cause(s.Context()); err != nil {
					t.Errorf("the session ended with %v, want it alive", err)
				}
			})
		})
	}
}

func TestDeniedReleaseEndsNoSession(t *testing.T) {
	withHolder(t, func(t *testing.T, l *links, h *holder) {
		readOnly := slices.Clone(tiers.OpenACL)
		readOnly[0].Perms = tiers.PermRead
		_, err := tiers.Do(t.Context(), h.Tier(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetACL, Path: "/locks/released", ACL: readOnly, Version: tiers.AnyVersion},
		}})
		if err != nil {
			t.Fatal(err)
		}
		if err := h.released.Release(t.Context()); !errors.Is(err, tiers.ErrNoAuth) {
			t.Fatalf("Release = %v, want ErrNoAuth", err)
		}
		l.degrade(h.node, 0, 1400) // even a stall ends no session whose delete has been decided
		l.startPut(h, 3000)
		time.Sleep(36 * time.Second)
		wantHeld(t, h.kept)
	})
}
