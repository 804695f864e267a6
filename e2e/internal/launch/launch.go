// Package launch runs the servers of the end-to-end tests. It builds a member's command line,
// starts and restarts the process, waits until it is ready, and calls its admin API.
package launch

import (
	"cmp"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	defaultTimeout = 90 * time.Second // generous, because the machine may be busy
	tailLines      = 60
)

var readyLine = regexp.MustCompile(`(?m)^ready .*\n`)

// Member identifies a member. An empty field leaves its flag at the default.
type Member struct {
	Name, Dir, Bind string
	// Founders has the addresses of all members that bootstrap the cluster together.
	Founders []string
}

// Args returns the arguments that run the member, followed by flags.
func (m Member) Args(flags ...string) []string {
	args := []string{"serve"}
	for _, flag := range [][]string{{"--name", m.Name}, {"--data-dir", m.Dir}, {"--bind", m.Bind}} {
		if flag[1] != "" {
			args = append(args, flag...)
		}
	}
	if len(m.Founders) > 0 {
		args = append(args, "--join", strings.Join(m.Founders, ","),
			"--bootstrap-expect", strconv.Itoa(len(m.Founders)))
	}
	return append(args, flags...)
}

// Server is a member, an agent or another server that a test can restart. Each start uses the
// current values of the fields. Only one goroutine at a time may start it or use its process.
type Server struct {
	Name    string
	Program string
	Args    []string
	// Command, if set, replaces exec.Command, for example to run the server in a namespace.
	Command func(argv ...string) *exec.Cmd
	// LogFile, if set, collects the stderr of all executions.
	LogFile string
	// Dial, if set, opens the connections to the admin listener.
	Dial zkclient.Dialer
	// Timeout limits WaitReady and each request. The default is 90 seconds.
	Timeout time.Duration

	// WaitReady sets these addresses. A caller that needs one earlier sets it itself.
	ZK, Bind, Admin, Agents string

	*process.Process                 // the latest execution; its log is stderr
	Stdout           *process.Buffer // of the latest execution
}

// Under returns a [Server.Command] that passes the command line to a wrapper, such as env(1).
func Under(wrapper ...string) func(argv ...string) *exec.Cmd {
	return func(argv ...string) *exec.Cmd {
		argv = slices.Concat(wrapper, argv)
		return exec.Command(argv[0], argv[1:]...)
	}
}

// String returns the server's name.
func (s *Server) String() string { return s.Name }

// Start starts a new execution, which the caller must eventually kill.
func (s *Server) Start() error {
	command := s.Command
	if command == nil {
		command = Under()
	}
	cmd, stdout := command(append([]string{s.Program}, s.Args...)...), new(process.Buffer)
	cmd.Stdout = stdout
	p, err := process.Start(cmd, process.Options{Name: s.Name, LogFile: s.LogFile})
	if err == nil {
		s.Process, s.Stdout = p, stdout
	}
	return err
}

// StartForTest is like [Server.Start], but fails the test on error. It kills this execution when
// the test finishes, and shows its output if the test has failed.
func (s *Server) StartForTest(t testing.TB) {
	t.Helper()
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	execution := *s
	t.Cleanup(func() { execution.Cleanup(t) })
}

// Cleanup kills the latest execution, if any, and shows its output if the test has failed.
func (s *Server) Cleanup(t testing.TB) {
	if s.Process == nil {
		return
	}
	s.Kill()
	if t.Failed() {
		t.Log(s.Tail())
	}
}

// Tail returns the end of the server's output.
func (s *Server) Tail() string {
	return fmt.Sprintf("stdout of %s:\n%slog of %[1]s:\n%[3]s", s,
		process.Tail(s.Stdout.String(), tailLines), process.Tail(s.Log(), tailLines))
}

// CheckRunning returns an error if the latest execution has exited.
func (s *Server) CheckRunning() error {
	if s.Running() {
		return nil
	}
	return fmt.Errorf("%s has exited: %v\n%s", s, s.State(), s.Tail())
}

// WaitReady waits for the ready line, and records the addresses in it. It writes only those that
// have changed, so other goroutines can keep using a server with fixed addresses.
func (s *Server) WaitReady() error {
	deadline := time.Now().Add(s.timeout())
	for !readyLine.MatchString(s.Stdout.String()) {
		if err := s.CheckRunning(); err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s is not ready after %v\n%s", s, s.timeout(), s.Tail())
		}
		time.Sleep(10 * time.Millisecond)
	}
	addrs := map[string]*string{
		"clients": &s.ZK, "members": &s.Bind, "admin": &s.Admin, "agents": &s.Agents,
	}
	for field := range strings.FieldsSeq(readyLine.FindString(s.Stdout.String())) {
		key, value, _ := strings.Cut(field, "=")
		if addr := addrs[key]; addr != nil && *addr != value {
			*addr = value
		}
	}
	return nil
}

func (s *Server) timeout() time.Duration { return cmp.Or(s.Timeout, defaultTimeout) }
