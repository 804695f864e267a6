package server

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// forEachOutage runs a test for each kind of outage, and for clients at a member and at an agent.
// The function outage returns when member 0 has a quorum again.
func forEachOutage(t *testing.T, test func(t *testing.T, s simulation, node int, outage func())) {
	crash := func(members ...int) func(simulation) {
		return func(s simulation) {
			for _, i := range members {
				s.Crash(i)
			}
			<-time.After(time.Minute)
			for _, i := range members {
				s.Restart(i)
			}
		}
	}
	for kind, fault := range map[string]func(simulation){
		"two crash": crash(1, 2),
		"all crash": crash(0, 1, 2),
		"all silent": func(s simulation) {
			for i := range 3 {
				s.Isolate(i)
			}
			<-time.After(time.Minute)
			s.Heal()
		},
	} {
		for place, node := range map[string]int{"member": 1, "agent": agentIndex} {
			if longtest.Level1() && (kind == "all silent" || (kind == "all crash") != (place == "member")) {
				continue
			}
			t.Run(kind+"/"+place, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					s := newOutageSimulation(t)
					test(t, s, node, func() {
						<-time.After(time.Second)
						fault(s)
						polltest.UntilNoError(t, "a quorum", 100*time.Millisecond, time.Minute, func() error {
							_, err := s.Node(0).Children(t.Context(), "/")
							return err
						})
					})
				})
			})
		}
	}
}

func (s simulation) wantLockDeleted(t *testing.T, path string) {
	t.Helper()
	if _, _, err := s.Node(0).Get(t.Context(), path); !errors.Is(err, tiers.ErrNoNode) {
		t.Fatalf("Get(%s) = %v, want %v", path, err, tiers.ErrNoNode)
	}
}

func TestCrashedInstancesLeaveOneTimeoutAfterOutage(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	forEachOutage(t, func(t *testing.T, s simulation, node int, outage func()) {
		holder := s.register(t, node, "holder")
		wantCode(t, holder, createOp("/lock", true), jute.CodeOK)
		holder.Close()
		s.register(t, node, "plain").Close()
		outage()
		s.wantListed(t, outageTimeout-2*time.Second, "holder", "plain")
		<-time.After(5 * time.Second)
		s.wantListed(t, time.Second)
		s.wantLockDeleted(t, "/lock")
	})
}

func TestClientThatReturnsInTimeKeepsSessionAndRegistration(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	forEachOutage(t, func(t *testing.T, s simulation, node int, outage func()) {
		first := s.register(t, node, "a")
		first.Close()
		outage()
		<-time.After(outageTimeout / 2)
		s.connect(t, node, first.Session())
		other := s.connect(t, node, zkclient.Session{})
		s.wantListed(t, 2*outageTimeout, "a")
		wantCode(t, other, createOp(outageService+"/a", true), jute.CodeNodeExists)
	})
}

// resume tries once to resume a session at a node.
func (s simulation) resume(t *testing.T, node int, session zkclient.Session) error {
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.Dial(ctx, node) }
	conn, err := zkclient.Dial(t.Context(), dial, "", session)
	if err == nil {
		conn.Close()
	}
	return err
}

// The clients have seen a write that member 0 has missed, so it cannot verify their sessions.
func TestMemberWithoutQuorumReportsNoExpiry(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		instance, caller := s.register(t, 1, "a"), s.connect(t, 1, zkclient.Session{})
		<-time.After(time.Second)
		s.Isolate(0)
		<-time.After(3 * time.Second)
		wantCode(t, instance, createOp("/by-instance", false), jute.CodeOK)
		wantCode(t, caller, createOp("/by-caller", false), jute.CodeOK)
		s.Crash(1)
		s.Crash(2)
		s.Heal()
		for start := time.Now(); time.Since(start) < 4*outageTimeout; <-time.After(time.Second) {
			for name, conn := range map[string]*zkclient.Conn{"instance": instance, "caller": caller} {
				if err := s.resume(t, 0, conn.Session()); errors.Is(err, zkclient.ErrExpired) {
					t.Fatalf("resuming the %s's session after %v = %v", name, time.Since(start), err)
				}
			}
		}
		s.Restart(1)
		s.Restart(2)
		<-time.After(4 * time.Second)
		s.connect(t, 0, instance.Session())
		s.connect(t, 0, caller.Session())
		s.wantListed(t, 2*outageTimeout, "a")
	})
}

func TestSuspendedSessionOutlastsLongOutage(t *testing.T) {
	longtest.Slow(t)
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		s.Crash(1)
		s.Crash(2)
		<-time.After(10 * time.Second)
		early, late := s.connect(t, 0, zkclient.Session{}), s.connect(t, 0, zkclient.Session{})
		early.Close()
		late.Close()
		<-time.After(5 * time.Minute)
		if err := s.resume(t, 0, early.Session()); errors.Is(err, zkclient.ErrExpired) {
			t.Errorf("resuming the session without a quorum = %v", err)
		}
		s.Restart(1)
		<-time.After(outageTimeout / 2)
		if err := s.resume(t, 0, late.Session()); err != nil {
			t.Errorf("resuming the session after the outage = %v", err)
		}
	})
}

func TestMemberServesSavedListOnlyIfItSyncedRecently(t *testing.T) {
	t.Parallel()
	stopFor := func(d time.Duration) func(simulation) {
		return func(s simulation) {
			s.Crash(0)
			<-time.After(d)
		}
	}
	for name, test := range map[string]struct {
		absence func(simulation) // ends with member 0 stopped
		serves  bool
	}{
		"stopped for 20s": {stopFor(20 * time.Second), true},
		"stopped for 40s": {stopFor(40 * time.Second), false},
		"partitioned for 40s": {func(s simulation) {
			s.Isolate(0)
			<-time.After(40 * time.Second)
			s.Crash(0)
		}, false},
		"restarted twice in 40s": {func(s simulation) {
			s.Isolate(0)
			stopFor(20 * time.Second)(s)
			s.Restart(0)
			<-time.After(5 * time.Second)
			stopFor(15 * time.Second)(s)
		}, false},
	} {
		if longtest.Level1() && !strings.HasPrefix(name, "stopped") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newOutageSimulation(t)
				s.register(t, 1, "a")
				<-time.After(3 * time.Second)
				test.absence(s)
				s.Crash(1)
				s.Crash(2)
				s.Heal()
				s.Restart(0)
				<-time.After(5 * time.Second)
				if test.serves {
					s.connect(t, 0, zkclient.Session{})
					s.wantListed(t, time.Minute, "a")
					return
				}
				if got, err := s.Node(0).Children(t.Context(), outageService); !errors.Is(err, tiers.ErrUnavailable) {
					t.Errorf("Children = %v, %v, want %v", got, err, tiers.ErrUnavailable)
				}
				if err := s.Node(0).DiscoveryErr(); err == nil || !strings.Contains(err.Error(), "another member") {
					t.Errorf("DiscoveryErr = %v, want an error that names the remedy", err)
				}
				if err := s.resume(t, 0, zkclient.Session{Timeout: outageTimeout}); err == nil {
					t.Error("opening a session succeeded, want a refusal")
				}
				s.Restart(1)
				<-time.After(4 * time.Second)
				s.wantListed(t, time.Second, "a")
			})
		})
	}
}

func TestSoleVoterServesSavedListOfAnyAge(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 1})
		s.put(t, 0, outageService, "")
		s.register(t, 0, "a")
		<-time.After(3 * time.Second)
		s.Crash(0)
		<-time.After(time.Hour)
		s.Restart(0)
		s.wantListed(t, 5*time.Second, "a")
	})
}
