//go:build foreign

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/guide"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// These tests run each tutorial as one Bash script, on free loopback ports. A code block that
// starts with "// NAME.go" is saved as that file; every other block is executed. A command with
// the comment `# output includes "TEXT"` must print TEXT, and one with `# fails` must exit with
// an error.

// tutorialPrelude defines the assertions. prints retries, because the script runs faster than a
// reader types and some changes propagate asynchronously. kill first waits for the process to open
// a socket, which the tutorials' servers do after they install their signal handlers.
const tutorialPrelude = `set -euo pipefail
trap 'echo "failed: $BASH_COMMAND"' ERR
prints() {
  local out deadline=$((SECONDS + 30))
  echo "+ $2"
  until out=$(eval "$2" 2>&1) && [[ $out == *"$1"* ]]; do
    if ((SECONDS > deadline)); then echo "want $1, got: $out"; exit 1; fi
    sleep 0.1
  done
}
fails() {
  echo "+ $1"
  if eval "$1"; then echo "want an error"; exit 1; fi
}
kill() {
  local deadline=$((SECONDS + 30))
  until [[ $(readlink /proc/"$1"/fd/* || true) == *socket:* ]]; do
    if ((SECONDS > deadline)); then echo "process $1 has no socket"; exit 1; fi
    sleep 0.1
  done
  builtin kill "$1"
}
`

func TestFirstClusterTutorialCommandsWork(t *testing.T) { testTutorial(t, "first-cluster.md") }

func TestFirstServiceTutorialCommandsWork(t *testing.T) { testTutorial(t, "first-service.md") }

func testTutorial(t *testing.T, page string) {
	t.Parallel()
	checkout, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dir, bin := t.TempDir(), t.TempDir()
	if err := os.Symlink(binary, filepath.Join(bin, "strata")); err != nil {
		t.Fatal(err)
	}
	script := tutorialScript(t, readText(t, "../docs/tutorials/"+page))

	// The timeout allows for compiling the service with an empty build cache.
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "STRATA_SOURCE="+checkout,
		"PATH="+bin+":"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err == nil {
		return
	}
	if cmd.Process != nil {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the script's background processes
	}
	t.Errorf("%v\n%s", err, process.Tail(string(out), 60))
	logs, _ := filepath.Glob(filepath.Join(dir, "*.log"))
	for _, name := range logs {
		t.Logf("%s:\n%s", filepath.Base(name), process.Tail(readText(t, name), 20))
	}
}

// tutorialScript converts a tutorial to a script. It omits the first block, which installs the
// programs that the test provides itself.
func tutorialScript(t *testing.T, page string) string {
	t.Helper()
	addresses := make(map[string]string)
	page = regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(page, func(a string) string {
		if addresses[a] == "" {
			addresses[a] = freePort(t)
		}
		return addresses[a]
	})
	blocks := guide.CodeBlocks(page)
	if len(blocks) < 2 || !strings.HasPrefix(blocks[0], "git clone ") {
		t.Fatal("the tutorial must start with an installation block, followed by its steps")
	}

	goFile := regexp.MustCompile(`^// (\w+\.go)\n`)
	assertion := regexp.MustCompile(`^(.*?) +# (?:output includes "(.+)"|fails\b.*)\n`)
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	var script strings.Builder
	script.WriteString(tutorialPrelude)
	for _, block := range blocks[1:] {
		if name := goFile.FindStringSubmatch(block); name != nil {
			fmt.Fprintf(&script, "printf %%s %s > %s\n", quote(block), name[1])
			continue
		}
		for line := range strings.Lines(block) {
			switch m := assertion.FindStringSubmatch(line); {
			case m == nil:
				script.WriteString(line)
			case m[2] != "":
				fmt.Fprintf(&script, "prints %s %s\n", quote(m[2]), quote(m[1]))
			default:
				fmt.Fprintf(&script, "fails %s\n", quote(m[1]))
			}
		}
	}
	return script.String()
}
