//go:build foreign

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/tiers/strong"
)

// Members, a relay and agents move between the previous release and this build one process at a
// time, under load, starting with either the members or the agents. Finally, "strata upgrade"
// raises the feature level, which must exclude the previous release. If that release already has
// the highest level, the command must instead succeed beside its members, and leave a downgrade
// possible.
func TestRollingUpgradeWithAgents(t *testing.T) {
	old := buildPrevious(t)
	for name, agentsFirst := range map[string]bool{"members first": false, "agents first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rollWithAgents(t, old, agentsFirst)
		})
	}
}

// rollWithAgents upgrades a deployment of the binary old, downgrades it and upgrades it again. Each
// pass restarts the members, the relay and the other agents in that order, or in the reverse order
// if agentsFirst is set.
func rollWithAgents(t *testing.T, old string, agentsFirst bool) {
	dir := t.TempDir()
	mustRun := func(program string, args ...string) {
		t.Helper()
		if out, err := run(program, args...); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	mustRun(old, "ca", "--dir", dir, "--member", "all", "--agent", "direct", "--agent", "leaf",
		"--agent", "relay=127.0.0.1")
	members := startRelease(t, old, "--key-file", filepath.Join(dir, "all/strata.key"),
		"--member-tls-cert", filepath.Join(dir, "all/cert.pem"))
	startOldAgent := func(name, upstream string, args ...string) *member {
		a := &member{Name: name, Program: old, Args: append([]string{
			"agent", "--members", upstream, "--zk-listen", freePort(t), "--admin-listen", freePort(t),
			"--dir", t.TempDir(), "--member-tls-cert", filepath.Join(dir, name, "cert.pem"),
		}, args...)}
		a.StartForTest(t)
		a.waitReady(t)
		return a
	}
	relay := startOldAgent("relay", members.binds(), "--listen", freePort(t))
	agents := cluster{
		relay, startOldAgent("direct", members.binds()), startOldAgent("leaf", relay.Agents),
	}
	backup := []string{"backup", filepath.Join(dir, "nightly"), "--admin", members[0].Admin}
	mustRun(old, backup...)

	load := startWorkload(t, members)
	parents := newLargeParents(t, members[0])
	var probes []*agentProbe
	for _, a := range agents {
		probes = append(probes, newAgentProbe(t, a))
		load.startWriter(t, "/written-"+a.Name, a)
	}
	runStep := func(step string, action func()) {
		t.Helper()
		for _, p := range probes {
			p.watch(t)
		}
		action()
		parents.change(t, members[0])
		load.check(t, step, members)
		expectVerified(t, step, members[0])
		for _, p := range probes {
			p.check(t, step)
		}
	}

	order := slices.Concat(members, agents)
	last := members[len(members)-1]
	if agentsFirst {
		slices.Reverse(order)
		last = members[0]
	}
	oldLevel := featureLevel(t, members[0])
	raises := oldLevel < int(strong.NewestLevel)
	for _, program := range []string{binary, old, binary} {
		for _, m := range order {
			if program == binary && m == last { // the only old member
				if raises {
					expectUpgradeRefused(t, binary, members[1], last.Name+" runs version")
				} else {
					raiseToNewestLevel(t, members)
				}
			}
			runStep(fmt.Sprintf("%s runs %s", m.Name, filepath.Base(program)),
				func() { restartWith(t, m, program) })
		}
	}
	if got := featureLevel(t, members[0]); got != oldLevel {
		t.Errorf("feature level before strata upgrade = %d, want %d", got, oldLevel)
	}
	runStep("after strata upgrade", func() { raiseToNewestLevel(t, members) })
	if raises {
		runStep("after the old binary was rejected",
			func() { expectOldBinaryRejected(t, last, old) })
	} else {
		runStep("after a downgrade at the same level", func() { restartWith(t, last, old) })
	}
	mustRun(binary, "verify", "--admin", members[0].Admin)
	mustRun(binary, backup...)
	load.stop()
	load.done.Wait()
}

// featureLevel returns the cluster's feature level, as a member reports it.
func featureLevel(t *testing.T, m *member) int {
	t.Helper()
	body, err := m.Get("/v1/status")
	if err != nil {
		t.Fatal(err)
	}
	var status struct{ Upgrade admin.Upgrade }
	if err := json.Unmarshal([]byte(body), &status); err != nil {
		t.Fatalf("decode the status of %s: %v", m.Name, err)
	}
	return status.Upgrade.Level
}

// raiseToNewestLevel runs "strata upgrade --yes", which also succeeds if the cluster already has
// this build's feature level, and waits until every member reports that level.
func raiseToNewestLevel(t *testing.T, members cluster) {
	t.Helper()
	until(t, "strata upgrade succeeds", func() error {
		if out, err := run(binary, "upgrade", "--yes", "--admin", members[0].Admin); err != nil {
			return errors.New(out)
		}
		return nil
	})
	for _, m := range members {
		until(t, m.Name+" has the highest feature level", func() error {
			if got, want := featureLevel(t, m), int(strong.NewestLevel); got != want {
				return fmt.Errorf("feature level = %d, want %d", got, want)
			}
			return nil
		})
	}
}

// agentProbe is a ZooKeeper client of one agent. It owns ephemeral znodes on both trees and
// watches a configuration value.
type agentProbe struct {
	*client
	agent      *member
	value      string
	ephemerals []string
	event      <-chan zk.Event
}

func newAgentProbe(t *testing.T, agent *member) *agentProbe {
	t.Helper()
	p := &agentProbe{
		client: connect(t, 10*time.Second, agent), agent: agent, value: "/config/" + agent.Name,
		ephemerals: []string{"/locks/" + agent.Name, "/services/api/" + agent.Name},
	}
	p.makePath(t, p.value)
	p.makePath(t, "/services/api")
	for _, path := range p.ephemerals {
		if _, err := p.Create(path, nil, zk.FlagEphemeral, openACL); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func (p *agentProbe) watch(t *testing.T) {
	t.Helper()
	until(t, "watch "+p.value, func() (err error) {
		_, _, p.event, err = p.GetW(p.value)
		return err
	})
}

// check verifies that the session, its znodes and its watch survived the step.
func (p *agentProbe) check(t *testing.T, step string) {
	t.Helper()
	until(t, step+": write "+p.value, func() error {
		_, err := p.Set(p.value, []byte(step), -1)
		return err
	})
	select {
	case e := <-p.event:
		if e.Type != zk.EventNodeDataChanged {
			t.Fatalf("%s: the watch on %s fired with %v", step, p.value, e)
		}
	case <-time.After(waitTimeout):
		t.Fatalf("%s: the watch on %s did not fire", step, p.value)
	}
	for _, path := range p.ephemerals {
		until(t, step+": "+path+" exists", p.checkExists(path, true))
	}
	if p.sessionsLost() != 0 {
		t.Fatalf("%s: the client of %s lost its session", step, p.agent.Name)
	}
}
