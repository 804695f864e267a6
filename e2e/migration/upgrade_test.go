//go:build foreign && linux

package migration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/tiers/strong"
)

// buildPrevious builds the previous release from the repository's history.
func buildPrevious(t *testing.T) string {
	dir := t.TempDir()
	run(t, "../../.ci/extract", "previous", dir)
	binary, err := process.Build(dir, filepath.Join(dir, "strata-previous"))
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

// expectOldCluster waits until "strata migrate run" on s has refused a rolling upgrade.
func expectOldCluster(t *testing.T, s *server) {
	t.Helper()
	until(t, "the upgraded process exits", func() bool { return !s.agent.Running() })
	message := strings.Join(s.agent.printed("strata: "), "\n")
	for _, want := range []string{"was not modified", "strata upgrade --yes", "stop all members"} {
		if !strings.Contains(message, want) {
			t.Errorf("the upgraded process exited with %q, want %q in it", message, want)
		}
	}
}

// Release 0.11.0 imports at feature level 2.
func TestMigrationOfPreviousReleaseSurvivesUpgrade(t *testing.T) {
	previous, current, jars := buildPrevious(t), strataBinary(t), serverJars(t)
	e := newEnsemble(t, previous, jars, layout{voters: 3})
	c, last := newClients(t, e), e.servers[2]
	step := func(name string, change func()) {
		t.Helper()
		c.rewrite(t)
		view := c.view(t)
		change()
		e.awaitAll(t)
		c.expect(t, name, view)
	}
	switchTo := func(command string) {
		t.Helper()
		step("the "+command, func() { e.migrate(t, "", command) })
	}

	e.restartAgents(t, current, last)
	for _, e.binary = range []string{previous, current} {
		checkRefusal(t, e, c, "the same release on all servers")
	}
	e.restartAgents(t, previous, last)
	switchTo("cutover")

	step("a refused rolling upgrade", func() {
		e.restartAgents(t, current, last)
		expectOldCluster(t, last)
		// Without this file, the directory looks like an import that has never been started.
		check(t, os.RemoveAll(last.file("strata/alive")))
		e.restartAgents(t, current, last)
		expectOldCluster(t, last)
		e.restartAgents(t, previous, last)
	})
	step("a raise by the previous release", func() {
		until(t, "the level is raised", func() bool {
			return exec.Command(previous, "upgrade", "--yes", "--admin", last.admin).Run() == nil
		})
	})
	step("a rolling upgrade", func() { e.restartAgents(t, current, last) })
	switchTo("rollback")

	e.restartAgents(t, previous, last)
	switchTo("cutover")
	step("a full restart", func() { e.restartAgents(t, current, e.servers...) })
	switchTo("rollback")

	e.restartAgents(t, previous, e.servers...)
	switchTo("cutover")
	step("a full restart", func() { e.restartAgents(t, current, e.servers...) })
	step("the finalization", func() {
		want := fmt.Sprintf(" %d", strong.NewestLevel)
		if out := e.migrate(t, "", "finalize", "--yes"); !strings.Contains(out, want) {
			t.Errorf("finalize printed %q, want the level%s", out, want)
		}
	})
}
