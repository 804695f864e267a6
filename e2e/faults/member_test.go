//go:build foreign

package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/zkcompat/jute"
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

// member is a strata process in its own network namespace. Only one goroutine at a time may start
// or stop it.
type member struct {
	t      *testing.T
	i      int
	name   string
	net    *network
	argv   []string
	log    string // file that collects the output of all runs
	dial   zkclient.Dialer
	client *http.Client

	proc *process.Process // the latest execution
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
		if err := m.start(); err != nil {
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
		m := &member{t: t, i: i, name: fmt.Sprint("m", i), net: c.net, dial: c.net.dialer(i)}
		m.log = filepath.Join(logs, m.name)
		data := filepath.Join(t.TempDir(), m.name)
		if dir != nil {
			data = filepath.Join(dir(i), m.name)
		}
		host := c.net.address(i)
		m.argv = process.InNamespace(c.net.namespace(i), binary, "serve", "--name", m.name,
			"--data-dir", data, "--bind", host+":"+memberPort, "--zk-listen", host+":"+zkPort,
			"--admin-listen", adminAddress, "--join", strings.Join(join, ","),
			"--bootstrap-expect", fmt.Sprint(size), "--tick", "500ms", "--key-file", key)
		m.argv = append(m.argv, flags...)
		m.client = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				return m.dial(ctx, addr)
			},
		}}
		c.members = append(c.members, m)
		t.Cleanup(m.cleanup)
	}
	return c
}

func (m *member) start() error {
	proc, err := process.Start(exec.Command(m.argv[0], m.argv[1:]...),
		process.Options{Name: m.name, LogFile: m.log})
	if err == nil {
		m.proc = proc
	}
	return err
}

// cleanup kills the process, and shows the end of its log if the test has failed.
func (m *member) cleanup() {
	if m.proc == nil {
		return
	}
	m.proc.Kill()
	if m.t.Failed() {
		m.t.Logf("log of %s:\n%s", m.name, process.Tail(m.proc.Log(), 40))
	}
}

// signal sends sig, unless the process has exited.
func (m *member) signal(sig syscall.Signal) { _ = m.proc.Signal(sig) }

// stop sends sig and waits for the process to exit.
func (m *member) stop(sig syscall.Signal) error {
	_, err := m.proc.Stop(sig, waitTimeout)
	return err
}

func (m *member) host() string { return m.net.address(m.i) }

// connect opens a connection to the member.
func (m *member) connect(ctx context.Context, s zkclient.Session) (*zkclient.Conn, error) {
	return zkclient.Dial(ctx, m.dial, m.host()+":"+zkPort, s)
}

// status is the part of /v1/status that the tests use.
type status struct {
	Member    string `json:"member"`
	Ready     bool   `json:"ready"`
	Reason    string `json:"reason"`
	Disk      string `json:"disk"` // describes a disk problem, if any
	RaftState string `json:"raft_state"`
	Leader    string `json:"leader"`
	Term      uint64 `json:"term"`
	Applied   uint64 `json:"applied_index"`
	Commit    uint64 `json:"commit_index"`
}

func (m *member) status() (s status, err error) {
	r, err := m.client.Get("http://" + adminAddress + "/v1/status")
	if err != nil {
		return s, err
	}
	defer r.Body.Close()
	return s, json.NewDecoder(r.Body).Decode(&s)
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
	until(c.t, "the members agree on a leader", func() error {
		leader = nil
		named := make(map[string]bool)
		for _, m := range among {
			s, err := m.status()
			if err != nil {
				return err
			}
			named[s.Leader] = true
			if s.RaftState == "leader" {
				leader = m
			}
		}
		if leader == nil || len(named) != 1 || !named[leader.name] {
			return fmt.Errorf("reported leaders = %v, want one", named)
		}
		return nil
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
		until(c.t, m.name+" serves strong reads", func() error {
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
