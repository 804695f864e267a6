//go:build foreign

package ops

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// timeout limits each command and each wait. It allows for a heavily loaded host.
const timeout = 2 * time.Minute

// asNobody is a command prefix that drops all privileges.
const asNobody = "setpriv --reuid 65534 --regid 65534 --clear-groups "

// machine is a Linux system with its own systemd, file system and network; see testdata/boot.
type machine struct {
	t          *testing.T
	name, addr string
	pid        int      // of its systemd, as the test sees it
	cgroup     *os.File // the directory of its control group
}

// boot starts a machine that runs until the test ends.
func boot(t *testing.T, name string) *machine {
	t.Helper()
	tools := os.Getenv("STRATA_OPS")
	if tools == "" {
		t.Fatal("STRATA_OPS is not set: run these tests with .ci/packaging")
	}
	checkout, err := filepath.Abs("../..")
	check(t, err)
	m := &machine{t: t, name: name, cgroup: newCgroup(t)}
	cmd := exec.Command("testdata/boot", t.TempDir(), name, checkout, tools)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = m.processAttributes()
	cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET |
		syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC | syscall.CLONE_NEWCGROUP
	proc, err := process.Start(cmd, process.Options{Name: name})
	check(t, err)
	m.pid = proc.Pid()
	booted := false
	t.Cleanup(func() {
		if booted && t.Failed() {
			log, _ := m.try("journalctl --no-pager -n 30")
			t.Logf("journal of %s:\n%s", name, log)
		}
		proc.Kill() // the kernel then kills all other processes of the machine
	})
	// Until systemd runs, the machine may still have the host's file system, so run no command.
	polltest.Until(t, name+" starts systemd", 20*time.Millisecond, timeout, func() bool {
		program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", m.pid))
		if err != nil {
			t.Fatalf("%s failed to boot: %v", name, err)
		}
		return filepath.Base(program) == "systemd"
	})
	booted = true
	m.await("systemctl is-system-running", "running")
	return m
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCgroup creates a control group below the test's own, and removes it when the test ends.
func newCgroup(t *testing.T) *os.File {
	t.Helper()
	find := func(file, pattern string) string {
		text, err := os.ReadFile(file)
		check(t, err)
		match := regexp.MustCompile(pattern).FindSubmatch(text)
		if match == nil {
			t.Fatalf("%s has no entry for cgroup2", file)
		}
		return string(match[1])
	}
	parent := find("/proc/self/mounts", `(\S+) cgroup2 `) + find("/proc/self/cgroup", `(?m)^0::(.*)`)
	dir, err := os.MkdirTemp(parent, "strata-ops-")
	check(t, err)
	f, err := os.Open(dir)
	check(t, err)
	t.Cleanup(func() {
		f.Close()
		var groups []string
		filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				groups = append(groups, path)
			}
			return nil
		})
		for _, group := range slices.Backward(groups) {
			polltest.UntilNoError(t, "remove "+group, 20*time.Millisecond, timeout,
				func() error { return os.Remove(group) })
		}
	})
	return f
}

func (m *machine) processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL,
		UseCgroupFD: true, CgroupFD: int(m.cgroup.Fd())}
}

// bootNetwork starts machines with the addresses 10.0.0.1, 10.0.0.2 and so on.
func bootNetwork(t *testing.T, names ...string) (machines []*machine) {
	t.Helper()
	for i, name := range names {
		m := boot(t, name)
		m.addr, machines = fmt.Sprintf("10.0.0.%d", i+1), append(machines, m)
		if i == 0 {
			m.run("ip link add name switch up type bridge")
		}
		out, err := exec.Command("nsenter", "--target", strconv.Itoa(machines[0].pid), "--net",
			"ip", "link", "add", "name", name, "up", "master", "switch", "type", "veth",
			"peer", "name", "eth0", "netns", strconv.Itoa(m.pid)).CombinedOutput()
		if err != nil {
			t.Fatalf("connect %s: %v: %s", name, err, out)
		}
		m.run("ip addr add " + m.addr + "/24 dev eth0; ip link set eth0 up")
	}
	return machines
}

// try runs a Bash script as root in /root, and returns its output, which an error includes too.
func (m *machine) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(m.pid),
		"--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup",
		"bash", "-euo", "pipefail", "-c", "cd; "+script)
	cmd.Env = []string{"HOME=/root", "PATH=/mnt/tools/conda/bin:/usr/sbin:/usr/bin"}
	cmd.SysProcAttr, cmd.WaitDelay = m.processAttributes(), 10*time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w\n%s", m.name, strings.TrimSpace(script), err, out)
	}
	return string(out), err
}

// run runs a script that must succeed.
func (m *machine) run(script string) string {
	m.t.Helper()
	out, err := m.try(script)
	check(m.t, err)
	return out
}

// expect runs a script that must succeed and print want.
func (m *machine) expect(script, want string) {
	m.t.Helper()
	if out := m.run(script); !strings.Contains(out, want) {
		m.t.Fatalf("%s: %s printed %q, want %q", m.name, script, out, want)
	}
}

// expectFailure runs a script that must fail and print want.
func (m *machine) expectFailure(script, want string) {
	m.t.Helper()
	if out, err := m.try(script); err == nil || !strings.Contains(out, want) {
		m.t.Fatalf("%s: %s printed %q, want a failure with %q", m.name, script, out, want)
	}
}

// await repeats a script until it succeeds and prints want.
func (m *machine) await(script, want string) {
	m.t.Helper()
	polltest.UntilNoError(m.t, fmt.Sprintf("%s prints %q", script, want), 250*time.Millisecond,
		timeout, func() error {
			out, err := m.try(script)
			if err == nil && !strings.Contains(out, want) {
				err = fmt.Errorf("%s: output: %s", m.name, out)
			}
			return err
		})
}

// path returns the name under which the test can access a file of the machine.
func (m *machine) path(file string) string { return fmt.Sprintf("/proc/%d/root%s", m.pid, file) }

func (m *machine) write(file string, content []byte) {
	m.t.Helper()
	check(m.t, os.MkdirAll(filepath.Dir(m.path(file)), 0o755))
	check(m.t, os.WriteFile(m.path(file), content, 0o644))
}

// quote formats words as arguments of a shell command.
func quote(words ...string) (text string) {
	for _, w := range words {
		text += " '" + strings.ReplaceAll(w, "'", `'\''`) + "'"
	}
	return text
}

// httpStatus returns a command that prints the status of a GET request.
func httpStatus(url string) string { return "curl -s -o /dev/null -w %{http_code} " + url }
