package server

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// staleMemberFaults are the ways in which member 0 can miss writes. Each returns the recovery.
var staleMemberFaults = map[string]func(simulation) func(){
	"crashed": func(s simulation) func() {
		s.Crash(0)
		return func() { s.Restart(0) }
	},
	"partitioned": func(s simulation) func() {
		s.Isolate(0)
		return s.Heal
	},
	"paused": func(s simulation) func() { return s.Pause(0) },
}

// wantListedAtAgent checks for the given duration that the agent lists exactly these instances, and
// that a client stays connected.
func (s simulation) wantListedAtAgent(t *testing.T, conn *zkclient.Conn, d time.Duration, want ...string) {
	t.Helper()
	q := tiers.Query{Path: outageService, Want: tiers.WantChildren}
	for start := time.Now(); time.Since(start) < d; <-time.After(250 * time.Millisecond) {
		if v, err := s.Agent(agentIndex).Tier().Read(t.Context(), q); !slices.Equal(v.Children, want) {
			t.Fatalf("instances after %v = %v, %v, want %v", time.Since(start), v.Children, err, want)
		}
		if err := conn.Lost(); err != nil {
			t.Fatalf("the client was disconnected after %v: %v", time.Since(start), err)
		}
	}
}

func TestAgentKeepsInstancesWhenStaleMemberReturnsWithoutQuorum(t *testing.T) {
	t.Parallel()
	for name, fault := range staleMemberFaults {
		if longtest.Level1() && name != "crashed" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newOutageSimulation(t)
				resume := fault(s)
				<-time.After(10 * time.Second)
				conn := s.register(t, agentIndex, "a")
				r, err := discovery.Register(t.Context(), s.Agent(agentIndex), outageService,
					discovery.Instance{ID: "b", Addr: s.Host(agentIndex) + ":80"})
				if err != nil {
					t.Fatal(err)
				}
				defer r.Abandon()
				wantCode(t, conn, jute.NodeOp{Op: jute.OpGetChildren, Path: outageService, Watch: true}, jute.CodeOK)
				<-time.After(time.Second)
				s.Crash(1)
				s.Crash(2)
				s.wantListedAtAgent(t, conn, 5*time.Second, "a", "b")
				resume()
				s.wantListedAtAgent(t, conn, 3*outageTimeout, "a", "b")
				s.Restart(1)
				s.wantListedAtAgent(t, conn, 2*outageTimeout, "a", "b")
				wantCode(t, conn, createOp(outageService+"/c", true), jute.CodeOK)
			})
		})
	}
}

// The agent caches nothing, so it has no reason to avoid the member.
func TestAgentKeepsSessionsThatStaleMemberDoesNotKnow(t *testing.T) {
	t.Parallel()
	for name, fault := range staleMemberFaults {
		if longtest.Level1() && name != "partitioned" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newOutageSimulation(t)
				resume := fault(s)
				<-time.After(10 * time.Second)
				s.put(t, 1, "/missed", "")
				conn := s.register(t, agentIndex, "a")
				wantCode(t, conn, jute.NodeOp{Op: jute.OpExists, Path: "/missed"}, jute.CodeOK)
				<-time.After(time.Second)
				s.Crash(1)
				s.Crash(2)
				<-time.After(5 * time.Second)
				resume()
				<-time.After(3 * outageTimeout)
				if err := conn.Lost(); err != nil {
					t.Fatalf("the client was disconnected: %v", err)
				}
				wantCode(t, conn, createOp(outageService+"/b", true), jute.CodeOK)
				s.Restart(1)
				<-time.After(2 * outageTimeout)
				s.wantListedAtAgent(t, conn, time.Second, "a", "b")
			})
		})
	}
}

func TestAgentUsesRestartedMemberThatMissedNothing(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		conn := s.register(t, agentIndex, "a")
		s.put(t, 0, outageService+"/b", "")
		wantCode(t, conn, jute.NodeOp{Op: jute.OpGetChildren, Path: outageService, Watch: true}, jute.CodeOK)
		<-time.After(5 * time.Second)
		for i := range 3 {
			s.Crash(i)
		}
		want := []string{"a", "b"}
		// The second time, only this member has the last write.
		for _, name := range []string{"c", "d"} {
			s.Restart(0)
			<-time.After(15 * time.Second)
			wantCode(t, conn, createOp(outageService+"/"+name, true), jute.CodeOK)
			want = append(want, name)
			s.wantListedAtAgent(t, conn, 5*time.Second, want...)
			s.Crash(0)
		}
	})
}

func TestGoInstanceRegistersAgainAtStaleMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		s.Isolate(0)
		<-time.After(10 * time.Second)
		r, err := discovery.Register(t.Context(), s.Agent(agentIndex), outageService,
			discovery.Instance{ID: "a", Addr: s.Host(agentIndex) + ":80"})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Abandon()
		<-time.After(time.Second)
		s.Crash(1)
		s.Crash(2)
		s.Heal()
		<-time.After(3 * outageTimeout)
		s.wantListed(t, time.Second, "a")
	})
}
