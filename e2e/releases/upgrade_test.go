//go:build foreign && linux

package releases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// This file checks that a start beside members of oldRelease is refused, and that both remedies
// work. The tests build that release from the Git history.

const (
	oldRelease = "0.11.0"
	oldFixture = "0.6.0"
	oldLevel   = 5 // of oldFixture
)

// oldBuild has the programs of oldRelease.
type oldBuild struct {
	strata string
	fleet  string // examples/fleet, which runs instances with Role Auto
}

// oldPrograms builds oldRelease on its first call. TestMain sets it.
var oldPrograms func() (oldBuild, error)

func buildOldRelease(dir string) (oldBuild, error) {
	source := filepath.Join(dir, "source-"+oldRelease)
	if err := runTool("../../.ci/extract", oldRelease, source); err != nil {
		return oldBuild{}, err
	}
	err := runTool("go", "-C", source, "build", "-ldflags=-w", "-o", dir,
		"./cmd/strata", "./examples/fleet")
	return oldBuild{strata: filepath.Join(dir, "strata"), fleet: filepath.Join(dir, "fleet")}, err
}

// newOldWorkspace returns a copy of oldFixture, and the programs of oldRelease.
func newOldWorkspace(t *testing.T) (*workspace, oldBuild) {
	t.Parallel()
	programs, err := oldPrograms()
	check(t, err)
	i := slices.IndexFunc(fixtures, func(f *fixture) bool { return f.version == oldFixture })
	return newWorkspace(t, fixtures[i]), programs
}

// oldCluster is a fixture's cluster that an earlier release has started. Its members keep their
// addresses across restarts.
type oldCluster struct {
	*workspace                  // runs the binary under test
	old        *workspace       // runs the earlier release in the same directory
	members    []*launch.Server // the latest execution of each member
	znodes     tree
}

// startOldCluster starts all members with oldRelease, which leaves their feature level unchanged.
func startOldCluster(t *testing.T) *oldCluster {
	w, programs := newOldWorkspace(t)
	return w.startClusterWith(programs.strata, oldLevel)
}

// startClusterWith starts all members with an earlier release, which must serve at the given level.
func (w *workspace) startClusterWith(program string, level int) *oldCluster {
	old := &workspace{fixture: w.fixture, t: w.t, dir: w.dir, program: program}
	c := &oldCluster{workspace: w, old: old, znodes: maps.Clone(w.want.Znodes)}
	c.members = c.old.startCluster()
	c.checkData("before the upgrade", level)
	return c
}

// startAgain starts a stopped member with the binary of w, and does not wait for it.
func (c *oldCluster) startAgain(w *workspace, i int) *launch.Server {
	s := w.start(c.members[i].Name, c.members[i].Args)
	s.Admin = c.members[i].Admin
	c.members[i] = s
	return s
}

// checkData waits for all members, and checks their feature level, sessions and znodes.
func (c *oldCluster) checkData(when string, level int) {
	c.t.Helper()
	for _, member := range c.members {
		c.awaitReady(member)
	}
	c.checkLevel(when, level, c.members...)
	c.checkSessions(when, c.members)
	for _, member := range c.members {
		c.awaitTree(when, member, c.znodes)
	}
}

// checkUpgraded checks a cluster whose members all run the binary under test.
func (c *oldCluster) checkUpgraded() {
	const when = "after the upgrade"
	c.checkData(when, c.servedLevel())
	c.checkEndedSessions(when, c.members)
	c.target = c.members[0]
	c.checkAnswers(when)
	c.checkACLsAndQuota(when)
	c.checkCounters(when, 7)
	c.stop(c.members...)
}

// raiseLevel runs "strata upgrade --yes" with oldRelease, at a member that runs that release.
func (c *oldCluster) raiseLevel(member *launch.Server) {
	c.old.target = member
	polltest.UntilNoError(c.t, "the feature level is raised", pollInterval, waitTimeout,
		func() error { return c.old.try("upgrade --yes").err })
}

// expectRefusal waits until a member exits with an error that names both remedies.
func (c *oldCluster) expectRefusal(member *launch.Server) {
	c.t.Helper()
	if code, err := member.Wait(waitTimeout); code <= 0 || err != nil {
		c.t.Fatalf("exit code of %s = %d, %v, want a refusal", member, code, err)
	}
	c.expectRemedies(process.Tail(member.Log(), 1))
}

func (w *workspace) expectRemedies(message string) {
	w.t.Helper()
	for _, want := range []string{"until all members run 0.12.0", "stop all members"} {
		if !strings.Contains(message, want) {
			w.t.Errorf("refusal = %q, want a text with %q", message, want)
		}
	}
}

// describeFiles returns the mode of everything in a directory, and the content and the modification
// time of its regular files.
func (w *workspace) describeFiles(dir string) map[string]string {
	files, root := map[string]string{}, os.DirFS(w.path(dir))
	check(w.t, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		files[name] = info.Mode().String()
		if !info.Mode().IsRegular() {
			return nil
		}
		content, err := fs.ReadFile(root, name)
		files[name] = fmt.Sprintf("%v, %s, modified %s", info.Mode(), checksum(string(content)),
			info.ModTime().Format(time.RFC3339Nano))
		return err
	}))
	return files
}

// expectUnchanged checks that action neither creates, changes nor deletes a file in dir.
func (w *workspace) expectUnchanged(dir string, action func()) {
	w.t.Helper()
	before := w.describeFiles(dir)
	action()
	after := w.describeFiles(dir)

	var differences []string
	for name := range after {
		if before[name] == "" {
			differences = append(differences, name+" is new")
		}
	}
	for name, want := range before {
		if got := after[name]; got != want {
			differences = append(differences, fmt.Sprintf("%s = %q, want %q", name, got, want))
		}
	}
	if err := asError(differences); err != nil {
		w.t.Errorf("files in %s: %v", dir, err)
	}
}

// refuseUpgradeOf stops a member, and checks that the binary under test refuses to replace it,
// without changing a file.
func (c *oldCluster) refuseUpgradeOf(i int) {
	c.stop(c.members[i])
	c.expectUnchanged(c.cluster+"/"+c.members[i].Name, func() {
		c.expectRefusal(c.startAgain(c.workspace, i))
	})
}

func TestRollingUpgradeIsRefusedUntilMembersRunPreviousRelease(t *testing.T) {
	c := startOldCluster(t)
	c.refuseUpgradeOf(0)
	c.startAgain(c.old, 0)
	c.checkData("after the refusal", oldLevel)

	c.raiseLevel(c.members[0])
	c.until("the first member has applied the raise", func() bool {
		return c.parseLevel(c.get(c.members[0], "/v1/upgrade")) == oldestLevel
	})
	c.refuseUpgradeOf(0)
	c.awaitReady(c.startAgain(c.old, 0))

	program, err := previousBinary()
	check(t, err)
	previous := &workspace{fixture: c.fixture, t: t, dir: c.dir, program: program}
	for _, release := range []*workspace{previous, c.workspace} {
		for i := range c.members {
			c.stop(c.members[i])
			c.awaitReady(c.startAgain(release, i))
		}
	}
	c.checkUpgraded()
}

func TestRollingUpgradeIsRefusedButFullRestartRaisesLevel(t *testing.T) {
	c := startOldCluster(t)
	c.refuseUpgradeOf(0)

	c.stop(c.members[1:]...)
	for i := range c.members {
		c.startAgain(c.workspace, i)
	}
	c.checkUpgraded()
}

// stopWithLagging stops all members. The given one stops first and misses a write, so it cannot
// win an election against another.
func (c *oldCluster) stopWithLagging(lagging int) {
	const path = "/tail"
	others := slices.Delete(slices.Clone(c.members), lagging, lagging+1)
	c.stop(c.members[lagging])
	c.old.target = others[0]
	c.old.run("set %s missed", path)
	for _, member := range others {
		c.znodes[path] = readMember(c.t, member)[path] // waits until the member has the write
	}
	c.stop(others...)
}

// startUnseen starts a member with the binary under test while all others are down, and waits
// until it has passed the check of its start.
func (c *oldCluster) startUnseen(i int) *launch.Server {
	member := c.startAgain(c.workspace, i)
	c.until(member.String()+" has opened its data directory", func() bool {
		check(c.t, member.CheckRunning())
		status, err := member.Status()
		return err == nil && status.Term > 0
	})
	return member
}

// The upgraded member starts first, and then follows an old leader.
func TestRollingUpgradeLeavesFollowerOfOldLeaderUnready(t *testing.T) {
	c := startOldCluster(t)
	c.stopWithLagging(0)
	upgraded := c.startUnseen(0)
	leader := c.awaitReady(c.startAgain(c.old, 1))
	c.awaitReady(c.startAgain(c.old, 2))
	const want = "stop all members"
	polltest.UntilNoError(t, "the follower names the remedy", pollInterval, waitTimeout, func() error {
		body, err := upgraded.Get("/readyz")
		if err == nil {
			t.Fatalf("GET /readyz at %s = %q, want an error below level %d", upgraded, body, oldestLevel)
		}
		if !strings.Contains(body, want) {
			return fmt.Errorf("GET /readyz = %w, want a text with %q", err, want)
		}
		return nil
	})
	c.checkLevel("beside an upgraded follower", oldLevel, leader)

	c.stop(c.members...)
	for i := range c.members {
		c.startAgain(c.workspace, i)
	}
	c.checkUpgraded()
}

// startOldInstance runs an instance with Role Auto in the directory host/0, and waits until it is
// ready.
func (w *workspace) startOldInstance(program, host, bind string) *launch.Server {
	// The program reads its configuration from stdin, and stops when that is closed.
	stdin, input, err := os.Pipe()
	check(w.t, err)
	defer stdin.Close()
	w.t.Cleanup(func() { input.Close() })
	check(w.t, json.NewEncoder(input).Encode(map[string]any{
		"Name": "a", "Dir": w.path(host), "Binds": []string{bind}, "Join": []string{bind},
	}))

	s := &launch.Server{Name: host, Program: program, Command: func(argv ...string) *exec.Cmd {
		cmd := exec.Command(argv[0])
		cmd.Env = []string{"STRATA_EXAMPLE_HOST=1"}
		cmd.Stdin = stdin
		return cmd
	}}
	s.StartForTest(w.t)
	w.until("the old instance is ready", func() bool {
		check(w.t, s.CheckRunning())
		return strings.Contains(s.Stdout.String(), bind)
	})
	return s
}

// A deployment adds an instance to a fleet whose only voter runs oldRelease.
func TestRollingUpgradeOfFleetIsRefusedButFullRestartRaisesLevel(t *testing.T) {
	w, programs := newOldWorkspace(t)
	check(t, os.Mkdir(w.path("host"), 0o700))
	check(t, os.Rename(w.path(autoDir), w.path("host/0")))
	voterAddr := freeAddr(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cfg := coord.Config{
		Role: coord.Auto, Dir: w.path("added"), Bind: freeAddr(t), Join: []string{voterAddr}, Zone: "b",
	}

	// An instance that starts while the voter is down does not become ready beside it.
	added, err := coord.Open(ctx, cfg)
	check(t, err)
	old := w.startOldInstance(programs.fleet, "host", voterAddr)
	polltest.UntilNoError(t, "the instance reports the old release", pollInterval, waitTimeout, func() error {
		if err := added.DeployErr(); !errors.Is(err, agent.ErrOldRelease) {
			return fmt.Errorf("DeployErr = %v, want ErrOldRelease", err)
		}
		return nil
	})
	check(t, added.Close())

	w.expectUnchanged("added", func() {
		added, err := coord.Open(ctx, cfg)
		if err == nil {
			check(t, added.Close())
		}
		if !errors.Is(err, coord.ErrOldCluster) {
			t.Fatalf("Open beside the voter = %v, want ErrOldCluster", err)
		}
		w.expectRemedies(err.Error())
	})

	w.stop(old)
	voter, ctx := w.openAutoRole("host/0", voterAddr)
	if got := voter.Outlook().Level; got != oldestLevel {
		t.Errorf("feature level after the full restart = %d, want %d", got, oldestLevel)
	}
	added, err = coord.Open(ctx, cfg)
	check(t, err)
	t.Cleanup(func() { check(t, added.Close()) })
	check(t, added.Ready(ctx))
	w.checkAutoRolePaths(ctx, voter)
	w.checkAutoRolePaths(ctx, added)
}
