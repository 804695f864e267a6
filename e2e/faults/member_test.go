//go:build foreign

package faults

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// waitTimeout limits every wait. It is generous because the machine may be busy.
const waitTimeout = 90 * time.Second

const (
	zkPort     = "2181"
	memberPort = "7400"

	adminAddress = "127.0.0.1:8080" // in each member's own namespace
)

// binary is the path of the strata binary under test. TestMain sets it.
var binary string

func TestMain(m *testing.M) {
	os.Exit(process.WithBinary(func(path string) int {
		binary = path
		return m.Run()
	}))
}

// member is a strata process in its own network namespace.
type member struct {
	launch.Server
	t   *testing.T
	i   int
	dir string
	net *network
}

// cluster is the members of one test.
type cluster struct {
	t       *testing.T
	net     *network
	members []*member
}

// newCluster starts a cluster of the given size. dir returns the parent of member i's data
// directory. If it is nil, temporary directories are used.
func newCluster(t *testing.T, size int, dir func(i int) string, flags ...string) *cluster {
	t.Helper()
	c := newStoppedCluster(t, size, dir, flags...)
	for _, m := range c.members {
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
	}
	c.ready()
	return c
}

// newStoppedCluster is like newCluster, but does not start the members.
func newStoppedCluster(t *testing.T, size int, dir func(i int) string, flags ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, net: newNetwork(t, size)}
	var join []string
	for i := range size {
		join = append(join, c.net.address(i)+":"+memberPort)
	}
	logs := t.TempDir()
	key := filepath.Join(logs, "key") // required because members listen on routable addresses
	text, err := exec.Command(binary, "key").Output()
	if err == nil {
		err = os.WriteFile(key, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for i := range size {
		name, parent := fmt.Sprint("m", i), t.TempDir()
		if dir != nil {
			parent = dir(i)
		}
		m := &member{t: t, i: i, dir: filepath.Join(parent, name), net: c.net}
		args := launch.Member{Name: name, Dir: m.dir, Bind: join[i], Founders: join}.Args(
			"--zk-listen", m.host()+":"+zkPort, "--admin-listen", adminAddress,
			"--tick", "500ms", "--key-file", key)
		m.Server = launch.Server{
			Name: name, Program: binary, Args: append(args, flags...),
			Command: launch.Under(process.InNamespace(c.net.namespace(i))...),
			LogFile: filepath.Join(logs, name), Dial: c.net.dialer(i), Admin: adminAddress,
			Timeout: 5 * time.Second, // a paused member must not block a status poll for long
		}
		c.members = append(c.members, m)
		t.Cleanup(func() { m.Cleanup(t) })
	}
	return c
}

// signal sends sig, unless the process has exited.
func (m *member) signal(sig syscall.Signal) { _ = m.Signal(sig) }

// stop sends sig and waits for the process to exit.
func (m *member) stop(sig syscall.Signal) error {
	_, err := m.Stop(sig, waitTimeout)
	return err
}

func (m *member) host() string { return m.net.address(m.i) }

// connect opens a connection to the member.
func (m *member) connect(ctx context.Context, s zkclient.Session) (*zkclient.Conn, error) {
	return zkclient.Dial(ctx, m.Dial, m.host()+":"+zkPort, s)
}

// until polls cond until it returns nil, and fails the test after waitTimeout.
func until(t *testing.T, description string, cond func() error) {
	t.Helper()
	polltest.UntilNoError(t, description, 20*time.Millisecond, waitTimeout, cond)
}

// leader waits until the given members (by default, all) agree on a leader among them, and returns
// it.
func (c *cluster) leader(among ...*member) (leader *member) {
	c.t.Helper()
	if among == nil {
		among = c.members
	}
	until(c.t, "the members agree on a leader", func() (err error) {
		leader, err = launch.Leader(among)
		return err
	})
	return leader
}

// without returns all members except one.
func (c *cluster) without(excluded *member) (rest []*member) {
	for _, m := range c.members {
		if m != excluded {
			rest = append(rest, m)
		}
	}
	return rest
}

// ready waits until every member serves a strong read.
func (c *cluster) ready() {
	c.t.Helper()
	for _, m := range c.members {
		until(c.t, m.Name+" serves strong reads", func() error {
			ctx, cancel := context.WithTimeout(c.t.Context(), 8*time.Second)
			defer cancel()
			conn, err := m.connect(ctx, zkclient.Session{Timeout: 4 * time.Second})
			if err != nil {
				return err
			}
			defer conn.Close()
			if r := conn.Do(ctx, jute.NodeOp{Op: jute.OpExists, Path: "/"}); !r.OK() {
				return fmt.Errorf("exists(/) = %v, want success", &r)
			}
			return nil
		})
	}
}
