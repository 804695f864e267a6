//go:build long && linux

package soak

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/steady"
)

// waitTimeout limits a stop and a round. The machine may be busy.
const waitTimeout = 90 * time.Second

// server is a member or an agent. Its addresses stay the same across restarts.
type server struct {
	launch.Server
	member    bool
	permanent bool // it is never restarted
	dir       string
	peer      string // a member's --bind, or an agent's --listen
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
				Name: name, Program: binary, LogFile: filepath.Join(output, name+".log"),
				ZK: freePort(), Admin: freePort(),
				member: kind == "member", permanent: i == 0, dir: t.TempDir(), peer: freePort(),
			})
		}
		return servers
	}
	d := deployment{newServers("member", 3), newServers("agent", 2)}
	members := peerAddresses(d.members...)
	for _, s := range d.members {
		s.Args = launch.Member{Name: s.Name, Dir: s.dir, Bind: s.peer, Founders: members}.Args(
			"--memory-limit", "1GiB",
			"--heartbeat", "1s", // so that a busy machine causes few elections
			"--route", "/=strong", "--route", "/services=eventual",
			"--route", "/config=readonly,history=100",
			"--route", fmt.Sprintf("%s=readonly,history=%d", steady.LargeDir, largeVersions),
		)
	}
	for _, s := range d.agents {
		s.Args = []string{
			"agent", "--members", strings.Join(members, ","), "--dir", s.dir, "--listen", s.peer,
		}
	}
	for _, group := range [][]*server{d.members, d.agents} {
		for _, s := range group {
			s.Args = append(s.Args, "--zk-listen", s.ZK, "--admin-listen", s.Admin)
			if err := s.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { s.Kill() })
		}
		for _, s := range group {
			if err := s.WaitReady(); err != nil {
				t.Fatal(err)
			}
		}
	}
	return d
}

// restart stops the server with a signal, starts it again, and waits until it is ready.
func (s *server) restart(signal syscall.Signal) error {
	_, stopErr := s.Stop(signal, waitTimeout)
	s.Kill()
	if err := s.Start(); err != nil {
		return err
	}
	if err := s.WaitReady(); err != nil {
		return err
	}
	return stopErr
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
