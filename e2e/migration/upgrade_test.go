//go:build foreign && linux

package migration

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/tiers/strong"
)

// buildRelease builds a release from the repository's history; see .ci/extract.
func buildRelease(t *testing.T, version string) string {
	dir := t.TempDir()
	run(t, "../../.ci/extract", version, dir)
	binary, err := process.Build(dir, filepath.Join(dir, "strata-"+version))
	check(t, err)
	return binary
}

// restartAgents stops "strata migrate run" on the given servers, and then starts it with binary,
// which later commands use too.
func (e *ensemble) restartAgents(t *testing.T, binary string, servers ...*server) {
	for _, s := range servers {
		s.agent.Kill()
	}
	e.binary = binary
	for _, s := range servers {
		e.startAgent(t, s)
	}
}

// upgrade is a migration that starts with an earlier release, and the clients that observe it.
type upgrade struct {
	*ensemble
	t            *testing.T
	clients      *clients
	old, current string // binaries
	last         *server
}

func newUpgrade(t *testing.T, version string) *upgrade {
	u := &upgrade{t: t, old: buildRelease(t, version), current: strataBinary(t)}
	u.ensemble = newEnsemble(t, u.old, serverJars(t), layout{voters: 3})
	u.clients = newClients(t, u.ensemble)
	u.last = u.servers[2]
	return u
}

// step checks that the clients see the same data before and after a change.
func (u *upgrade) step(name string, change func()) {
	u.t.Helper()
	u.clients.rewrite(u.t)
	view := u.clients.view(u.t)
	change()
	u.awaitAll(u.t)
	u.clients.expect(u.t, name, view)
}

// switchTo runs a cutover or a rollback.
func (u *upgrade) switchTo(command string) {
	u.t.Helper()
	u.step("the "+command, func() { u.migrate(u.t, "", command) })
}

// restart restarts the given servers together, after the cutover.
func (u *upgrade) restart(name, binary string, servers ...*server) {
	u.t.Helper()
	u.step(name, func() { u.restartAgents(u.t, binary, servers...) })
}

// level returns the feature level of the migrated cluster.
func (u *upgrade) level() int {
	u.t.Helper()
	var got struct{ Level int }
	until(u.t, "strata upgrade prints the feature level", func() bool {
		// The command also prints the level if it fails because a higher one needs --yes.
		out, _ := exec.Command(u.binary, "upgrade", "--admin", u.last.admin, "-o", "json").Output()
		return json.Unmarshal(out, &got) == nil && got.Level > 0
	})
	return got.Level
}

// expectMixedCutoverRefused checks that the commands of both releases refuse a cutover.
func (u *upgrade) expectMixedCutoverRefused() {
	for _, u.binary = range []string{u.old, u.current} {
		checkRefusal(u.t, u.ensemble, u.clients, "the same release on all servers")
	}
}

// finalizeAfterFullRestart cuts over with the earlier release, and finalizes with this build.
func (u *upgrade) finalizeAfterFullRestart() {
	u.restartAgents(u.t, u.old, u.servers...)
	u.switchTo("cutover")
	u.restart("a full restart", u.current, u.servers...)
	u.step("the finalization", func() {
		want := fmt.Sprintf(" %d", strong.NewestLevel)
		if out := u.migrate(u.t, "", "finalize", "--yes"); !strings.Contains(out, want) {
			u.t.Errorf("finalize printed %q, want the level%s", out, want)
		}
	})
}

// An unfinalized migration keeps its feature level and its rollback through a rolling upgrade. Each
// release imports at its highest level, so two can cut over together only if those are equal.
func TestMigrationOfPreviousReleaseSurvivesUpgrade(t *testing.T) {
	u := newUpgrade(t, "previous")
	u.switchTo("cutover")
	imported := u.level()
	for _, s := range u.servers {
		u.restart("a rolling upgrade", u.current, s)
	}
	if got := u.level(); got != imported {
		t.Errorf("feature level after the rolling upgrade = %d, want %d", got, imported)
	}
	u.restart("a downgrade", u.old, u.last)
	u.switchTo("rollback")

	// Only the last server runs the previous release.
	if imported < int(strong.NewestLevel) {
		u.expectMixedCutoverRefused()
	} else {
		u.switchTo("cutover")
		u.binary = u.current
		u.switchTo("rollback")
	}
	u.finalizeAfterFullRestart()
}

// expectOldCluster waits until "strata migrate run" on s has refused a rolling upgrade.
func expectOldCluster(t *testing.T, s *server) {
	t.Helper()
	until(t, "the upgraded process exits", func() bool { return !s.agent.Running() })
	message := strings.Join(s.agent.printed("strata: "), "\n")
	for _, want := range []string{"was not modified", "until all members run 0.12.0", "stop all members"} {
		if !strings.Contains(message, want) {
			t.Errorf("the upgraded process exited with %q, want %q in it", message, want)
		}
	}
}

// Release 0.11.0 imports at feature level 2. A full restart raises that level, and keeps the
// rollback possible.
func TestMigrationOfOldReleaseRefusesRollingUpgrade(t *testing.T) {
	u := newUpgrade(t, "0.11.0")
	u.restartAgents(t, u.current, u.last)
	u.expectMixedCutoverRefused()
	u.restartAgents(t, u.old, u.last)
	u.switchTo("cutover")

	u.step("a refused rolling upgrade", func() {
		u.restartAgents(t, u.current, u.last)
		expectOldCluster(t, u.last)
		// Without this file, the directory looks like an import that has never been started.
		check(t, os.RemoveAll(u.last.file("strata/alive")))
		u.restartAgents(t, u.current, u.last)
		expectOldCluster(t, u.last)
		u.restartAgents(t, u.old, u.last)
	})
	u.restart("a full restart", u.current, u.servers...)
	u.switchTo("rollback")

	u.finalizeAfterFullRestart()
}
