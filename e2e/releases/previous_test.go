//go:build foreign && linux

package releases

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// This file upgrades from the previous release at each feature level at which that release serves.
// Its new clusters start at its highest level, so the lower ones need stored data.

// previousBinary builds the previous release on its first call. TestMain sets it.
var previousBinary func() (string, error)

func buildPrevious(dir string) (string, error) {
	source := filepath.Join(dir, "source-previous")
	if err := runTool("../../.ci/extract", "previous", source); err != nil {
		return "", err
	}
	return process.Build(source, filepath.Join(dir, "strata-previous"))
}

// isLastAtItsLevel reports whether no later fixture runs at the feature level of f.
func isLastAtItsLevel(f *fixture) bool {
	last := map[int]*fixture{}
	for _, other := range fixtures {
		last[other.servedLevel()] = other
	}
	return last[f.servedLevel()] == f
}

// The members move to this build, back, and forward again, one at a time. The feature level stays
// until "strata upgrade" raises it.
func TestRollingUpgradeFromPreviousReleaseAtEachLevel(t *testing.T) {
	forEachFixture(t, isLastAtItsLevel, func(t *testing.T, w *workspace) {
		previous, err := previousBinary()
		check(t, err)
		level := w.servedLevel()
		c := w.startClusterWith(previous, level)

		for pass, release := range []*workspace{c.workspace, c.old, c.workspace} {
			for i, member := range c.members {
				when := fmt.Sprintf("pass %d, after the restart of %s", pass+1, member)
				c.stop(member)
				c.awaitReady(c.startAgain(release, i))
				c.writeThrough(when, i, level)
				c.checkData(when, level)
				c.checkHTTPLocks(when, c.members)
			}
		}

		const enableLog = "routes set /logged=strong,changes=1MiB --dry-run"
		c.target = c.members[0]
		if c.try(enableLog).err == nil {
			t.Errorf("strata %s has succeeded at feature level %d", enableLog, level)
		}

		const when = "after strata upgrade"
		level = c.raiseToNewestLevel()
		check(t, c.try(enableLog).err)
		c.writeThrough(when, 0, level)
		c.checkData(when, level)
		c.checkHTTPLocks(when, c.members)
		c.checkAnswers(when)
		c.stop(c.members...)
	})
}

// writeThrough changes each tier through a member, and adds the results to the expected znodes. It
// also sends a request of Curator, whose result depends on the feature level.
func (c *oldCluster) writeThrough(when string, member, level int) {
	const lockDir = "/locks/a"
	changed := []string{"/tail", "/config/app", "/services/static"}
	client := zktest.Connect(c.t, c.members[member].ZK)
	for _, path := range changed {
		client.Must(zktest.Set(path, when))
	}

	want := jute.CodeOK
	if level >= curatorLevel {
		want = jute.CodeBadArguments
	}
	client.Must(contender(lockDir, kazooMutex))
	if got := client.Try(contender(lockDir, curatorMutex)); got != want {
		c.t.Errorf("%s: Curator's request behind kazoo's at level %d = %v, want %v", when, level, got, want)
	}
	client.MustCall(jute.OpCloseSession, nil)

	written := readMember(c.t, c.members[member])
	for _, path := range append(changed, lockDir) {
		c.znodes[path] = written[path]
	}
}

// raiseToNewestLevel runs "strata upgrade --yes", which succeeds even if the level is already the
// highest. It returns that level once all members report it.
func (c *oldCluster) raiseToNewestLevel() int {
	c.target = c.members[0]
	polltest.UntilNoError(c.t, "strata upgrade succeeds", pollInterval, waitTimeout,
		func() error { return c.try("upgrade --yes").err })

	var upgrade struct{ Newest int }
	check(c.t, json.Unmarshal([]byte(c.get(c.target, "/v1/upgrade")), &upgrade))
	for _, member := range c.members {
		c.until(fmt.Sprintf("%s reports level %d", member, upgrade.Newest), func() bool {
			return c.parseLevel(c.get(member, "/v1/upgrade")) == upgrade.Newest
		})
	}
	return upgrade.Newest
}
