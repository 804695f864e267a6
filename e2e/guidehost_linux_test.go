//go:build foreign

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/guide"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// guideProfile precedes every command. Its scp copies to the home directory of another guideHost.
const guideProfile = `set -euo pipefail
cd "$HOME"
scp() { local to=${*: -1}; cp "${@:1:$#-1}" "$HOME/../${to%%:*}/${to#*:}"; }
`

// guideMounts makes the system directories private and writable, and installs the binary. Its
// link in /run/bin takes precedence over any other strata in the caller's PATH.
const guideMounts = `mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o mode=755 tmpfs /var/lib
for dir in etc usr; do
  mkdir -p /run/upper/$dir /run/work/$dir
  mount -t overlay -o lowerdir=/$dir,upperdir=/run/upper/$dir,workdir=/run/work/$dir overlay /$dir
done
touch /usr/bin/strata
mount --bind %q /usr/bin/strata
mkdir /run/bin
ln -s /usr/bin/strata /run/bin
`

// guideNetwork is an isolated 10.0.0.0/24 network. It requires root.
type guideNetwork struct {
	t     *testing.T
	homes string
	// bridge is the host in whose namespace the bridge exists.
	bridge *guideHost
}

// guideHost is a simulated machine with its own network and mount namespaces.
type guideHost struct {
	t                *testing.T
	name, addr, home string
	pid              int    // of the process that keeps the namespaces alive
	profile          string // includes the export commands that have run
}

func newGuideNetwork(t *testing.T) *guideNetwork {
	n := &guideNetwork{t: t, homes: t.TempDir()}
	n.bridge = n.isolate("bridge", "bridge")
	n.bridge.shell("ip link add name br0 up type bridge")
	return n
}

func (n *guideNetwork) isolate(name, addr string) *guideHost {
	t := n.t
	t.Helper()
	holder := exec.Command("sleep", "infinity")
	holder.SysProcAttr = &syscall.SysProcAttr{
		Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL,
	}
	proc, err := process.Start(holder, process.Options{})
	if err != nil {
		t.Fatalf("create namespaces, which requires root: %v", err)
	}
	t.Cleanup(proc.Kill)
	h := &guideHost{t: t, name: name, addr: addr, home: filepath.Join(n.homes, addr),
		pid: proc.Pid(), profile: guideProfile}
	if err := os.Mkdir(h.home, 0o700); err != nil {
		t.Fatal(err)
	}
	return h
}

// addHost adds a host with the address 10.0.0.number.
func (n *guideNetwork) addHost(name string, number int) *guideHost {
	n.t.Helper()
	h := n.isolate(name, fmt.Sprintf("10.0.0.%d", number))
	n.bridge.shell(fmt.Sprintf(
		"ip link add name veth%d up master br0 type veth peer name eth0 netns %d", number, h.pid))
	h.shell(fmt.Sprintf(guideMounts, binary) +
		"ip link set lo up; ip link set eth0 up; ip addr add " + h.addr + "/24 dev eth0")
	return h
}

// command returns a command that runs script on the host, in its own process group.
func (h *guideHost) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(h.pid), "--net", "--mount",
		"bash", "-c", h.profile+script)
	cmd.Env = []string{"PATH=/run/bin:" + os.Getenv("PATH") + ":/usr/sbin", "HOME=" + h.home}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// try runs script and returns its output, which an error includes too.
func (h *guideHost) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), waitTimeout)
	defer cancel()
	out, err := h.command(ctx, script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w\n%s", h.name, strings.TrimSpace(script), err, out)
	}
	return string(out), err
}

// shell runs a script that must succeed.
func (h *guideHost) shell(script string) string {
	h.t.Helper()
	out, err := h.try(script)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// await repeats script until its output contains want, regardless of its exit code.
func (h *guideHost) await(script, want string) {
	h.t.Helper()
	retry := time.NewTicker(200 * time.Millisecond)
	defer retry.Stop()
	until(h.t, fmt.Sprintf("%s: %s prints %q", h.name, script, want), func() error {
		out, _ := h.try(script)
		if strings.Contains(out, want) {
			return nil
		}
		<-retry.C
		return fmt.Errorf("output: %s", out)
	})
}

// run executes a block of a guide, and returns the last server that it has started, if any.
// Commands with the comment "# denied" must fail for lack of permission; all others must succeed.
func (h *guideHost) run(block string) (server *guideProcess) {
	h.t.Helper()
	isServer := regexp.MustCompile(`^strata (serve|agent)\b`)
	for _, command := range guide.SplitCommands(h.t, block) {
		switch {
		case strings.HasPrefix(command, "export "):
			h.profile += command
		case isServer.MatchString(command) && !strings.Contains(command, "--check"):
			server = h.start("exec " + command)
		case strings.Contains(command, "# denied"):
			if out, err := h.try(command); err == nil || !strings.Contains(out, "permission") {
				h.t.Fatalf("%s was not denied: %s", command, out)
			}
		default:
			h.shell(command)
		}
	}
	return server
}

// guideProcess is a server that runs until it is stopped or the test ends.
type guideProcess struct {
	host   *guideHost
	script string
	*process.Process
}

func (h *guideHost) start(script string) *guideProcess {
	h.t.Helper()
	return &guideProcess{host: h, script: script, Process: process.StartForTest(h.t,
		h.command(h.t.Context(), script), process.Options{Name: h.name + ": " + script})}
}

func (p *guideProcess) awaitOutput(want string) *guideProcess {
	p.host.t.Helper()
	until(p.host.t, fmt.Sprintf("%s: %s prints %q", p.host.name, p.script, want), func() error {
		if !strings.Contains("\n"+p.Log(), want) {
			return os.ErrNotExist
		}
		return nil
	})
	return p
}

func (p *guideProcess) awaitReady() *guideProcess {
	p.host.t.Helper()
	return p.awaitOutput("\nready ")
}

func (p *guideProcess) stop() {
	p.host.t.Helper()
	if code, err := p.Stop(syscall.SIGTERM, 4*waitTimeout); err != nil || code != 0 {
		p.host.t.Fatalf("exit code of %s = %d, %v; want 0", p, code, err)
	}
}

func (p *guideProcess) restart() *guideProcess {
	p.host.t.Helper()
	p.stop()
	return p.host.start(p.script).awaitReady()
}
