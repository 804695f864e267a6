package server

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// wantAtAgent checks that the agent's Go API returns a value within a few seconds.
func (s simulation) wantAtAgent(t *testing.T, node int, path, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	v, err := s.Agent(node).Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil || string(v.Data) != want {
		t.Errorf("read %s = %q, %v, want %q", path, v.Data, err, want)
	}
}

// The members fail before the cache has reached a commit that its clients have seen.
func TestCacheThatLostBatchStaysReadableAtRestartedMember(t *testing.T) {
	t.Parallel()
	runOutage(t, "after a strong write", func(o *outage) {
		wantCode(o.t, o.conn, setOp("/strong"), jute.CodeOK)
		for member := range outageMembers {
			o.kill(member)
		}
		o.Restart(0)
		<-time.After(pastFailover)
		if o.Agent(o.agent).Member() == "" {
			o.t.Fatal("the agent is disconnected, want it connected to the restarted member")
		}

		ctx, cancel := context.WithTimeout(o.t.Context(), 4*time.Second)
		defer cancel()
		for ev, err := range o.Agent(o.agent).Watch(ctx, "/config/app", data.Recursive()) {
			if err != nil {
				o.t.Errorf("watch /config/app: %v, want the cached znodes", err)
			}
			if err != nil || ev.Path == settingPath {
				break
			}
		}
		o.wantAtAgent(o.t, o.agent, settingPath, "old")
		o.get(settingPath, false, noWait)
		o.get(settingPath, true, noWait)
		parts := tiers.Query{Parts: []tiers.Part{{Path: settingPath}, {Path: "/config/app"}}}
		<-tiers.FollowParts(ctx, o.Agent(o.agent).Tier(), parts, nil, func(i int, _ tiers.View, err error) {
			if err != nil {
				o.t.Errorf("read %s as a part: %v", parts.Parts[i].Path, err)
			}
		}).Done()

		// A client that reconnects must not go back in time.
		o.conn.Close()
		resumed := o.connect(o.t, o.agent, o.conn.Session())
		wantCode(o.t, resumed, jute.NodeOp{Op: jute.OpGetData, Path: settingPath}, jute.CodeConnectionLoss)
	})
}

func TestCachedReadBeforeUnansweredWriteSucceeds(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		restarts bool
		written  string
	}{"members return": {true, "ok"}, "members stay down": {false, "connection loss"}} {
		runOutage(t, name, func(o *outage) {
			for member := range outageMembers {
				o.kill(member)
			}
			received := make(chan []string)
			go func() {
				x := &transcript{conn: o.conn}
				received <- x.send(watchedRead(jute.OpGetData, settingPath), setOp("/strong"))
			}()
			<-time.After(1500 * time.Millisecond) // the agent is offline by now
			for member := 0; tc.restarts && member < outageMembers; member++ {
				o.Restart(member)
			}

			want := []string{"getData " + settingPath + ": old", "setData /strong: " + tc.written}
			if got := <-received; !slices.Equal(got, want) {
				o.t.Errorf("received %q, want %q", got, want)
			}
		})
	}
}

func TestNewAgentReadsRelayCacheWhileOnlyRestartedMemberRuns(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const reader = agentIndex + 1
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Relays: 1, Agents: 1}, func(cfg *agent.Config) {
			if cfg.Listen != "" {
				cfg.Mirror = []string{"/config"}
			}
		})
		s.put(t, 0, settingPath, "old")
		s.put(t, 0, cachedPath, "old")
		<-time.After(2 * time.Second)
		s.Crash(reader)
		s.refuseAll()
		s.Restart(0)
		<-time.After(pastFailover)
		s.Restart(reader)
		<-time.After(5 * time.Second)

		s.wantAtAgent(t, reader, settingPath, "old")
		conn := s.connect(t, reader, zkclient.Session{})
		wantCode(t, conn, jute.NodeOp{Op: jute.OpGetData, Path: cachedPath}, jute.CodeOK)
	})
}

// The survivor lacks the last commit, so it rejects every read for which the agent needs it.
func TestCacheServesReadsThatLaggingSurvivorRejects(t *testing.T) {
	t.Parallel()
	runOutage(t, "after a strong write", func(o *outage) {
		survivor := (o.withoutClient(o.agent) + 1) % outageMembers
		o.net.Freeze(o.Host(survivor))
		<-time.After(5 * time.Second)
		for member := range outageMembers {
			o.net.Cut(o.Host(member), o.Host(survivor))
		}
		wantCode(o.t, o.conn, setOp("/strong"), jute.CodeOK)
		o.kill((survivor + 1) % outageMembers)
		o.kill((survivor + 2) % outageMembers)
		o.net.Thaw(o.Host(survivor))
		<-time.After(pastFailover)
		if got := o.withoutClient(o.agent); got != survivor {
			o.t.Fatalf("the agent uses member %d, want %d", got, survivor)
		}

		o.wantAtAgent(o.t, o.agent, settingPath, "old")
		o.get(settingPath, true, noWait)
	})
}

func removeAll(t *testing.T, dir string) {
	t.Helper()
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
}

func TestOfflineStartServesEverySavedSubtree(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const nested = "/config/flags"
	readonly := []coord.Route{{Prefix: nested, Tier: coord.TierReadonly, MaxStaleness: time.Hour}}
	eventual := []coord.Route{{Prefix: nested, Tier: coord.TierEventual}}
	for name, tc := range map[string]struct {
		before, after []string // Config.Mirror before and after the restart, of equal length
		routes        []coord.Route
		unread        bool // no client reads the values before the outage
		savedWhole    bool // the agent has saved its mirror before the routes change
		restarts      bool // it then restarts, which ends the mirror's feed
		relay         bool
	}{
		"readonly route below":      {before: []string{"/config"}, routes: readonly},
		"route added while running": {before: []string{"/config"}, routes: readonly, savedWhole: true},
		"older file of the mirror":  {before: []string{"/config"}, routes: readonly, savedWhole: true, restarts: true},
		"eventual route below":      {before: []string{"/"}, routes: eventual},
		"route below, at a relay":   {before: []string{"/config"}, routes: readonly, relay: true},
		"parts listed too": {
			before: []string{"/config", "/config/app", nested}, routes: readonly, unread: true,
		},
		"newly listed parent": {before: []string{"/services"}, after: []string{"/config"}},
		"newly listed child":  {before: []string{"/config", "/services"}, after: []string{"/config/app", nested}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				scenario, reader := sessionorder.Scenario{Members: 3, Agents: 1}, agentIndex
				if tc.relay {
					scenario.Relays, reader = 1, agentIndex+1
				}
				dir, mirror := t.TempDir(), slices.Clone(tc.before)
				s := newSimulation(t, scenario, func(cfg *agent.Config) {
					if !tc.relay || cfg.Listen != "" {
						cfg.Dir, cfg.Mirror = dir, mirror
					}
				})
				s.put(t, 0, settingPath, "old")
				<-time.After(7 * time.Second)
				if tc.routes != nil {
					s.changeRoutes(t, coord.RouteChange{Set: tc.routes})
				}
				if fresh := tc.routes != nil && !tc.savedWhole; fresh || tc.restarts {
					s.Crash(agentIndex)
					if fresh {
						removeAll(t, dir)
					}
					s.Restart(agentIndex)
				}
				paths := []string{settingPath, nested + "/app/a"}
				for _, path := range paths {
					s.put(t, 0, path, "new")
				}
				<-time.After(2 * time.Second)
				if !tc.unread {
					for _, path := range paths {
						s.wantAtAgent(t, agentIndex, path, "new")
					}
				}
				<-time.After(10 * time.Second)

				s.refuseAll()
				<-time.After(2 * time.Second)
				if tc.after == nil {
					s.wantAtAgent(t, agentIndex, settingPath, "new")
				}
				copy(mirror, tc.after) // the agent restarts with the same slice
				for node := agentIndex; node <= reader; node++ {
					s.Crash(node)
					s.Restart(node)
					<-time.After(3 * time.Second)
				}
				for _, path := range paths {
					s.wantAtAgent(t, reader, path, "new")
				}
			})
		})
	}
}

func TestMirrorIsCachedAgainOnceItsInnerRouteIsRemoved(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const nested = "/config/flags"
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1, Mirror: []string{"/config"}})
		s.put(t, 0, settingPath, "old")
		s.changeRoutes(t, coord.RouteChange{Set: []coord.Route{{Prefix: nested, Tier: coord.TierEventual}}})
		<-time.After(10 * time.Second)
		s.changeRoutes(t, coord.RouteChange{Remove: []string{nested}})
		<-time.After(10 * time.Second)
		s.refuseAll()
		s.wantAtAgent(t, agentIndex, settingPath, "old")
	})
}
