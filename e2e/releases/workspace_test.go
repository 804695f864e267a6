//go:build foreign && linux

package releases

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

const (
	pollInterval = 100 * time.Millisecond
	waitTimeout  = 90 * time.Second

	usersFile = "users.yaml" // the members' --sasl-users
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func freeAddr(t *testing.T) string {
	t.Helper()
	addr, err := ports.Free()
	check(t, err)
	return addr
}

// workspace is a directory with a copy of a fixture. All processes run in it.
type workspace struct {
	*fixture
	t      *testing.T
	dir    string
	target *launch.Server // the member to which commands connect; may be nil

	program        string // replaces the binary under test if it is set
	advertiseNames bool   // members advertise "localhost" instead of their IP address
	// join, if set, replaces the members' addresses in --join. They then get no --bootstrap-expect.
	join []string
}

func newWorkspace(t *testing.T, f *fixture) *workspace {
	w := &workspace{fixture: f, t: t, dir: t.TempDir()}
	source, err := f.extracted()
	check(t, err)
	check(t, runTool("cp", "-a", source+"/.", w.dir))

	// The files have the same age in every run.
	modified := time.Now().AddDate(0, 0, -400)
	check(t, filepath.WalkDir(w.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() == fs.ModeSymlink { // a migration leaves a dangling link
			return err
		}
		return os.Chtimes(path, modified, modified)
	}))
	return w
}

func (w *workspace) path(name string) string { return filepath.Join(w.dir, name) }

// read returns the content of a file, or "" if it does not exist.
func (w *workspace) read(name string) string {
	content, _ := os.ReadFile(w.path(name))
	return string(content)
}

// write creates a file and returns its name.
func (w *workspace) write(name, content string) string {
	w.t.Helper()
	check(w.t, os.WriteFile(w.path(name), []byte(content), 0o600))
	return name
}

func (w *workspace) until(description string, condition func() bool) {
	w.t.Helper()
	polltest.Until(w.t, description, pollInterval, waitTimeout, condition)
}

func (w *workspace) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cmp.Or(w.program, binary), args...)
	cmd.Dir = w.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "STRATA_") })
	cmd.Env = append(cmd.Env, "TZ=UTC")
	if !w.treeOnly {
		cmd.Env = append(cmd.Env, "STRATA_MEMBER_TLS_CERT=ca/web/cert.pem")
	}
	if w.target != nil {
		cmd.Env = append(cmd.Env, "STRATA_MEMBERS="+w.target.Bind, "STRATA_ADMIN="+w.target.Admin)
	}
	return cmd
}

// result is the outcome of a command.
type result struct {
	stdout, stderr string
	err            error
}

// try runs a command that may fail. The arguments in line are separated by spaces.
func (w *workspace) try(line string) (r result) {
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := w.command(ctx, strings.Fields(line)...)
	cmd.Env = append(cmd.Env, "GOGC=800") // most commands then exit before their first collection
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if r.err = cmd.Run(); r.err != nil {
		r.err = fmt.Errorf("strata %s: %w: %s", line, r.err, &stderr)
	}
	r.stdout, r.stderr = stdout.String(), stderr.String()
	return r
}

// run runs a command that must succeed, and returns its output.
func (w *workspace) run(format string, args ...any) string {
	w.t.Helper()
	r := w.try(fmt.Sprintf(format, args...))
	check(w.t, r.err)
	return r.stdout
}

// start runs a server or another command in the background.
func (w *workspace) start(name string, args []string, env ...string) *launch.Server {
	w.t.Helper()
	s := &launch.Server{Name: name, Program: binary, Args: args}
	s.Command = func(argv ...string) *exec.Cmd {
		cmd := w.command(context.Background(), argv[1:]...)
		cmd.Env = append(cmd.Env, env...)
		return cmd
	}
	s.StartForTest(w.t)
	return s
}

// startServer starts a member or an agent. The address of its admin listener is known immediately,
// and the others once it is ready.
func (w *workspace) startServer(name string, args ...string) *launch.Server {
	admin := freeAddr(w.t)
	s := w.start(name, append(args, "--zk-listen", freeAddr(w.t), "--admin-listen", admin))
	s.Admin = admin
	return s
}

func (w *workspace) awaitReady(s *launch.Server) *launch.Server {
	w.t.Helper()
	check(w.t, s.WaitReady())
	return s
}

// awaitLimits waits until s has loaded the fixture's rate limits, which readiness does not include.
func (w *workspace) awaitLimits(s *launch.Server) {
	w.t.Helper()
	w.until(s.String()+" has loaded the rate limits", func() bool {
		return strings.Contains(w.get(s, "/v1/limits"), "slow-late")
	})
}

// startCluster starts the fixture's members on new addresses.
func (w *workspace) startCluster(flags ...string) []*launch.Server {
	w.t.Helper()
	return w.startMembers(w.cluster, w.want.Members, w.newBinds(), flags...)
}

// newBinds returns an unused address for each of the fixture's members.
func (w *workspace) newBinds() (binds []string) {
	for range w.want.Members {
		binds = append(binds, freeAddr(w.t))
	}
	return binds
}

// startMembers starts members whose directories are in folder, and makes the first one the target.
func (w *workspace) startMembers(folder string, names, binds []string, flags ...string) (members []*launch.Server) {
	w.t.Helper()
	for i, name := range names {
		members = append(members, w.startMember(folder, name, binds[i], binds, flags...))
	}
	for _, member := range members {
		w.awaitReady(member)
	}
	w.target = members[0]
	return members
}

// startMember starts one of the members at binds, and does not wait for it.
func (w *workspace) startMember(folder, name, bind string, binds []string, flags ...string) *launch.Server {
	w.t.Helper()
	if w.read(usersFile) == "" {
		w.write(usersFile, "bob: a good password\n")
	}
	member := launch.Member{Name: name, Dir: folder + "/" + name, Bind: bind, Founders: binds}
	args := []string{
		"--super-digest", zktest.SuperDigest, "--enforce-quota", "--sasl-users", usersFile,
		"--zk-tls-listen", freeAddr(w.t),
	}
	if w.advertiseNames {
		args = append(args, "--advertise", byName(bind))
	}
	if w.join != nil {
		member.Founders = nil
		args = append(args, "--join", strings.Join(w.join, ","))
	}
	if w.treeOnly {
		args = append(args, "--heartbeat", "1s", "--max-session-timeout", "1h",
			"--tls-cert", "keys/server.pem", "--tls-key", "keys/server.key", "--tls-ca", "keys/ca.pem")
		if len(binds) > 1 {
			args = append(args, "--key-file", "keys/strata.key")
		} else {
			member.Founders = nil
		}
	} else {
		keys := "ca/" + name + "/"
		args = append(args, "--heartbeat", "2s",
			"--member-tls-cert", keys+"cert.pem", "--key-file", keys+"strata.key",
			"--tls-cert", keys+"cert.pem", "--tls-key", keys+"key.pem", "--tls-ca", keys+"ca.pem")
	}
	return w.startServer(name, member.Args(append(args, flags...)...)...)
}

// stop terminates the servers together. Each must exit with code 0.
func (w *workspace) stop(servers ...*launch.Server) {
	w.t.Helper()
	for _, s := range servers {
		check(w.t, s.Signal(syscall.SIGTERM))
	}
	for _, s := range servers {
		if code, err := s.Wait(waitTimeout); code != 0 || err != nil {
			w.t.Fatalf("exit code of %s = %d, %v, want 0", s, code, err)
		}
	}
	w.target = nil
}

func (w *workspace) get(s *launch.Server, target string) string {
	w.t.Helper()
	body, err := s.Get(target)
	check(w.t, err)
	return body
}

// openClient connects a Go client to the target. The caller must close it.
func (w *workspace) openClient(ctx context.Context) *agent.Agent {
	client, err := agent.Open(ctx, agent.Config{
		Members: []string{w.target.Bind},
		TLS: agent.TLS{
			Cert: w.path("ca/web/cert.pem"), Key: w.path("ca/web/key.pem"), CA: w.path("ca/web/ca.pem"),
		},
	})
	check(w.t, err)
	return client
}
