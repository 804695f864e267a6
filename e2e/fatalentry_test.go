//go:build integration || long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/guide"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// These tests follow "A log entry stops every member" in docs/troubleshooting.md.

// fatalValueSize distinguishes the entry that creates /fatal from all others.
const fatalValueSize = 500_000

// This test runs the manual's commands without building a faulty binary.
func TestRunbookDiscardsLogEntry(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	client := connect(t, 10*time.Second, c[0])
	client.makePath(t, "/kept")
	if _, err := client.Create("/fatal", make([]byte, fatalValueSize), 0, openACL); err != nil {
		t.Fatal(err)
	}
	token := creationZxid(t, client, "/fatal")
	client.Close()
	for _, m := range c {
		m.Kill()
	}
	replay, _ := c[0].runRecover(t, "--dry-run --verbose", 0)
	c.discardEntry(t, findNumber(t, replay, `index=(\d+) bytes=500\d{3}\n`), token)
}

func TestRunbookEndsCrashLoop(t *testing.T) {
	longtest.Require(t)
	faulty := buildWithFatalEntry(t)
	const panicLine = `level=ERROR msg="panic while applying a log entry;.* index=(\d+)`

	t.Run("fixed binary", func(t *testing.T) {
		c, _ := startCrashLoop(t, faulty, "panic")
		for _, m := range c {
			m.Program = binary
		}
		c.restartAll(t)
		creationZxid(t, connect(t, 10*time.Second, c...), "/fatal")
	})
	t.Run("panic", func(t *testing.T) {
		c, token := startCrashLoop(t, faulty, "panic")
		index := findNumber(t, c[0].Log(), panicLine)
		replay, _ := c[0].runRecover(t, "--dry-run --verbose", 0)
		if got := findNumber(t, replay, panicLine); got != index {
			t.Errorf("the recovery panics at entry %d, want %d like the member", got, index)
		}
		c.discardEntry(t, index, token)
	})
	t.Run("out of memory", func(t *testing.T) {
		c, token := startCrashLoop(t, faulty, "kill")
		replay, _ := c[0].runRecover(t, "--dry-run --verbose", 0)
		c.discardEntry(t, findNumber(t, replay, `index=(\d+) bytes=\d+\n$`), token)
	})
}

// buildWithFatalEntry builds a binary that panics when it applies an operation on /fatal. With
// FAULT=kill, it receives SIGKILL instead, as it would from the kernel's out-of-memory killer.
func buildWithFatalEntry(t *testing.T) string {
	const function = "func applyPreamble(t *tree.Tree, e *tree.Entry) {"
	const fault = `
	for _, b := range e.Batches {
		for _, txn := range b.Txns {
			if len(txn.Ops) > 0 && txn.Ops[0].Path == "/fatal" {
				if fault, _ := syscall.Getenv("FAULT"); fault == "kill" {
					syscall.Kill(syscall.Getpid(), syscall.SIGKILL)
					time.Sleep(time.Hour)
				}
				panic("injected bug")
			}
		}
	}`
	const original = "../tiers/strong/raft_fsm.go"
	source, dir := readText(t, original), t.TempDir()
	if !strings.Contains(source, function) {
		t.Fatalf("%s lacks %q: inject the fault elsewhere", original, function)
	}
	patched, overlay := filepath.Join(dir, "patched.go"), filepath.Join(dir, "overlay.json")
	writeFile(t, patched,
		strings.NewReplacer(function, function+fault, "import (", `import ("syscall"`).Replace(source))
	writeFile(t, overlay, fmt.Sprintf(`{"Replace": {%q: %q}}`, original, patched))

	program := filepath.Join(dir, "strata")
	build := exec.Command("go", "build", "-ldflags=-w", "-overlay", overlay, "-o", program, "../cmd/strata")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the faulty binary: %v\n%s", err, out)
	}
	return program
}

// startCrashLoop returns a stopped cluster whose first member has crashed again after a restart,
// and the last fencing token that a client has received.
func startCrashLoop(t *testing.T, program, fault string) (c cluster, token int64) {
	c = startCluster(t)
	for _, m := range c {
		m.Kill()
		m.Program, m.Command = program, launch.Under("env", "FAULT="+fault)
	}
	c.restartAll(t)
	client := connect(t, 10*time.Second, c...)
	client.makePath(t, "/kept")
	token = creationZxid(t, client, "/kept")
	if _, err := client.Create("/fatal", make([]byte, fatalValueSize), 0, openACL); err == nil {
		t.Fatal("Create(/fatal) succeeded, want a crash")
	}
	client.Close()

	// A member applies the entry only once it learns of the commit, so the others must restart too.
	crashes := 0
	until(t, "the first member crashes twice", func() error {
		for _, m := range c {
			if m.Running() {
				continue
			}
			if m == c[0] {
				crashes++
			}
			if crashes == 2 {
				return nil
			}
			m.StartForTest(t)
		}
		return fmt.Errorf("it has crashed %d times", crashes)
	})
	for _, m := range c {
		m.Kill()
	}
	return c, token
}

func (c cluster) restartAll(t *testing.T) {
	t.Helper()
	for _, m := range c {
		m.StartForTest(t)
	}
	for _, m := range c {
		m.waitReady(t)
	}
}

// discardEntry follows the procedure from its second step, and checks the new cluster.
func (c cluster) discardEntry(t *testing.T, index int, token int64) {
	var chosen *member
	longest := 0
	for _, m := range c {
		preview, err := m.runRecover(t, "--before-index 4711 --dry-run", index)
		if err != nil && m != c[0] && strings.Contains(preview, "the log ends") {
			continue // this member had not received the entry
		}
		if n := findNumber(t, preview, `discards +(\d+)`); n > longest {
			chosen, longest = m, n
		}
	}
	if out, err := chosen.runRecover(t, "--before-index 4711 --yes", index); err != nil {
		t.Fatalf("recover %s: %v\n%s", chosen, err, out)
	}
	cluster{chosen}.restartAll(t)
	for _, m := range c.without(chosen) {
		if err := os.RemoveAll(m.dir); err != nil {
			t.Fatal(err)
		}
	}
	c.without(chosen).restartAll(t)

	for _, m := range c {
		client := connect(t, 10*time.Second, m)
		for path, want := range map[string]bool{"/kept": true, "/fatal": false} {
			if err := client.checkExists(path, want)(); err != nil {
				t.Errorf("member %s: %v", m, err)
			}
		}
		client.makePath(t, "/"+m.Name)
		if got := creationZxid(t, client, "/"+m.Name); got <= token {
			t.Errorf("fencing token at member %s = %d, want more than %d", m, got, token)
		}
	}
}

// runRecover runs the manual's command that contains key, with the member's binary and directory.
func (m *member) runRecover(t *testing.T, key string, index int) (string, error) {
	args := strings.Fields(guide.Read(t, "../docs/troubleshooting.md").Block(t, key))
	values := strings.NewReplacer("/var/lib/strata", m.dir, "strata", m.Program, "4711", strconv.Itoa(index))
	for i := range args {
		args[i] = values.Replace(args[i])
	}
	command := m.Command
	if command == nil {
		command = launch.Under()
	}
	out, err := command(args...).CombinedOutput()
	return string(out), err
}

// findNumber returns the number that the first group of pattern matches.
func findNumber(t *testing.T, output, pattern string) int {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(output)
	if match == nil {
		t.Fatalf("the output does not match %q:\n%s", pattern, output)
	}
	n, _ := strconv.Atoi(match[1])
	return n
}

func creationZxid(t *testing.T, c *client, path string) int64 {
	t.Helper()
	_, stat, err := c.Get(path)
	if err != nil {
		t.Fatalf("Get(%s) = %v, want success", path, err)
	}
	return stat.Czxid
}
