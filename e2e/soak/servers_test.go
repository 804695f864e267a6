//go:build long && linux

package soak

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/steady"
)

// waitTimeout limits a start, a stop, a sample and a round. The machine may be busy.
const waitTimeout = 90 * time.Second

// server is a member or an agent. Its addresses stay the same across restarts.
type server struct {
	name      string
	member    bool
	permanent bool // it is never restarted
	dir       string
	logFile   string
	argv      []string

	zk, admin string
	peer      string // a member's --bind, or an agent's --listen

	proc *process.Process // the latest execution; only the goroutine that restarts it may use it
}

// deployment has three members and two agents. The first of each kind is permanent.
type deployment struct{ members, agents []*server }

func (d deployment) all() []*server { return slices.Concat(d.members, d.agents) }

func peerAddresses(servers ...*server) (addresses []string) {
	for _, s := range servers {
		addresses = append(addresses, s.peer)
	}
	return addresses
}

// deploy starts the servers, which write their logs to the directory output.
func deploy(t *testing.T, output string) deployment {
	binary, err := process.Binary(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	freePort := func() string {
		addr, err := ports.Free()
		if err != nil {
			t.Fatal(err)
		}
		return addr
	}
	newServers := func(kind string, count int) (servers []*server) {
		for i := range count {
			name := fmt.Sprint(kind, i+1)
			servers = append(servers, &server{
				name: name, member: kind == "member", permanent: i == 0,
				dir: t.TempDir(), logFile: filepath.Join(output, name+".log"),
				zk: freePort(), admin: freePort(), peer: freePort(),
			})
		}
		return servers
	}
	d := deployment{newServers("member", 3), newServers("agent", 2)}
	members := strings.Join(peerAddresses(d.members...), ",")
	for _, s := range d.members {
		s.argv = []string{
			binary, "serve", "--name", s.name, "--data-dir", s.dir, "--bind", s.peer,
			"--join", members, "--bootstrap-expect", "3", "--memory-limit", "1GiB",
			"--heartbeat", "1s", // so that a busy machine causes few elections
			"--route", "/=strong", "--route", "/services=eventual",
			"--route", "/config=readonly,history=100",
			"--route", fmt.Sprintf("%s=readonly,history=%d", steady.LargeDir, largeVersions),
		}
	}
	for _, s := range d.agents {
		s.argv = []string{binary, "agent", "--members", members, "--dir", s.dir, "--listen", s.peer}
	}
	for _, group := range [][]*server{d.members, d.agents} {
		for _, s := range group {
			s.argv = append(s.argv, "--zk-listen", s.zk, "--admin-listen", s.admin)
			if err := s.start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { s.proc.Kill() })
		}
		for _, s := range group {
			if err := s.waitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	return d
}

func (s *server) start() error {
	cmd := exec.Command(s.argv[0], s.argv[1:]...)
	proc, err := process.Start(cmd, process.Options{Name: s.name, LogFile: s.logFile})
	if err == nil {
		s.proc = proc
	}
	return err
}

func (s *server) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		_, err := s.get(ctx, "/readyz")
		if err == nil {
			return nil
		}
		if !s.proc.Running() || !sleep(ctx, 250*time.Millisecond) {
			return fmt.Errorf("%s is not ready: %w\n%s", s.name, err, process.Tail(s.proc.Log(), 10))
		}
	}
}

// checkRunning returns an error if the server has exited by itself.
func (s *server) checkRunning() error {
	if s.proc.Running() {
		return nil
	}
	return fmt.Errorf("%s has exited: %v\n%s", s.name, s.proc.State(), process.Tail(s.proc.Log(), 40))
}

// restart stops the server with a signal, starts it again, and waits until it is ready.
func (s *server) restart(ctx context.Context, signal syscall.Signal) error {
	_, stopErr := s.proc.Stop(signal, waitTimeout)
	s.proc.Kill()
	if err := s.start(); err != nil {
		return err
	}
	if err := s.waitReady(ctx); err != nil {
		return err
	}
	return stopErr
}

// get returns a response of the admin API. It closes the connection, which the server would count.
func (s *server) get(ctx context.Context, path string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.admin+path, nil)
	if err != nil {
		return nil, err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s at %s = %s", path, s.name, response.Status)
	}
	return io.ReadAll(response.Body)
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
