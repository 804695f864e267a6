//go:build foreign

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/guide"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// TestREADMEShellCommandsWork runs the README's tour of the tiers like a tutorial. The commands
// rely on the default ports, so they run in their own network namespace, which needs root.
func TestREADMEShellCommandsWork(t *testing.T) {
	t.Parallel()
	readme := guide.Read(t, "../README.md")
	const build = "go build ./cmd/strata\n"
	commands, ok := strings.CutPrefix(readme.Block(t, "./strata serve"), build)
	if !ok {
		t.Fatalf("README block = %q, want the prefix %q", commands, build)
	}
	fence := func(block string) string { return "```\n" + block + "```\n" }
	script := tutorialScript(t, fence(readme.Block(t, "git clone "))+fence(commands))
	script += "wait $!\n" // the server must exit with 0

	// The binary under test replaces the result of the build.
	dir := t.TempDir()
	if err := os.Symlink(binary, filepath.Join(dir, "strata")); err != nil {
		t.Fatal(err)
	}
	isolate, err := filepath.Abs("../.ci/isolate")
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, isolate, "bash", "-c", script)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("run the README's commands: %v\n%s", err, process.Tail(string(out), 60))
	}
	if want := "locked\n"; !strings.Contains(string(out), want) {
		t.Errorf("output = %q, want %q from the command under the lock", out, want)
	}
}
