//go:build foreign

package faults

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	cgroupLimit = 128 << 20
	valueBytes  = 100_000
	maxInFlight = 32
)

// newCgroup creates a cgroup with a memory limit next to or below that of the test, and returns its
// directory.
func newCgroup(t *testing.T, name string) string {
	t.Helper()
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	_, group, v1 := strings.Cut(string(own), ":memory:")
	if !v1 {
		_, group, _ = strings.Cut(string(own), "0::")
	}
	group, _, _ = strings.Cut(group, "\n")
	parent, file := "/sys/fs/cgroup/memory"+group, "memory.limit_in_bytes"
	if !v1 { // version 2 enables no controllers below a cgroup that has processes
		parent, file = "/sys/fs/cgroup"+filepath.Dir(group), "memory.max"
	}
	dir := filepath.Join(parent, fmt.Sprintf("strata-test-%d-%s", os.Getpid(), name))
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Skipf("cannot create a cgroup: %v", err)
	}
	t.Cleanup(func() { until(t, "the cgroup is removed", func() error { return os.Remove(dir) }) })
	if err := os.WriteFile(filepath.Join(dir, file), fmt.Append(nil, cgroupLimit), 0); err != nil {
		t.Skipf("cannot limit the memory of a cgroup: %v", err)
	}
	return dir
}

// pipeline sends a request for each of the znodes first to first+n-1, and returns how many
// succeeded. The others must be rejected for lack of memory.
func (m *member) pipeline(op jute.Opcode, first, n int) int {
	conn, err := m.connect(m.t.Context(), zkclient.Session{Timeout: 10 * time.Second})
	if err != nil {
		m.t.Fatal(err)
	}
	defer conn.Close()
	var (
		work      sync.WaitGroup
		succeeded atomic.Int64
		window    = make(chan struct{}, maxInFlight)
	)
	for i := range n {
		request := jute.NodeOp{Op: op, Path: fmt.Sprint("/v", first+i), Version: -1, ACL: open}
		request.Data = make([]byte, valueBytes)
		rand.Read(request.Data)
		window <- struct{}{}
		work.Add(1)
		conn.Send(op, request.Append(nil), func(r zkclient.Reply) {
			if r.OK() {
				succeeded.Add(1)
			} else if r.Code != jute.CodeSystemError {
				m.t.Errorf("%v %s at %s = %v, want success or SystemError", op, request.Path, m.Name, &r)
			}
			<-window
			work.Done()
		})
	}
	work.Wait()
	return int(succeeded.Load())
}

// TestMembersStayWithinCgroupMemoryLimit fills a cluster whose members run in cgroups. The kernel
// must kill none of them while they take snapshots, replace a full tree, send it to a new member
// and restart.
func TestMembersStayWithinCgroupMemoryLimit(t *testing.T) {
	groups := []string{newCgroup(t, "m0"), newCgroup(t, "m1"), newCgroup(t, "m2")}
	c := newStoppedCluster(t, len(groups), nil, "--heartbeat", "500ms")
	start := func(members ...*member) {
		for _, m := range members {
			if err := m.Start(); err != nil {
				t.Fatal(err)
			}
		}
		c.ready()
	}
	kill := func(members ...*member) {
		for _, m := range members {
			if _, err := m.Status(); err != nil {
				t.Fatalf("%s is down: %v", m.Name, err)
			}
			m.Kill()
		}
	}
	for i, m := range c.members {
		// Unlike "ip netns exec", nsenter does not hide /sys/fs/cgroup.
		m.Command = launch.Under("sh", "-c", `echo $$ > "$0/cgroup.procs" && exec "$@"`, groups[i],
			"nsenter", "--net=/run/netns/"+c.net.namespace(i))
	}
	start(c.members...)
	const attempts = cgroupLimit / 2 / valueBytes
	writer, other := c.members[0], c.members[1]
	stored := writer.pipeline(jute.OpCreate, 0, attempts)
	if stored < attempts/3 || stored == attempts {
		t.Fatalf("stored %d of %d values, want about half", stored, attempts)
	}
	prefix := stored - 2*maxInFlight // near the budget, a rejected create may precede an accepted one

	// The member receives a snapshot that has little in common with its own tree.
	kill(other)
	c.leader(c.without(other)...)
	for range 3 {
		if n := writer.pipeline(jute.OpSetData, 0, prefix); n != prefix {
			t.Fatalf("%d of %d overwrites succeeded, want all", n, prefix)
		}
	}
	start(other)

	kill(c.members...)
	start(c.members...)
	if n := other.pipeline(jute.OpCreate, attempts, 100); n > 50 {
		t.Errorf("%d creates succeeded after a restart, want the budget to be still full", n)
	}
	if n := other.pipeline(jute.OpDelete, 0, 100); n != 100 {
		t.Errorf("%d of 100 deletes succeeded, want all", n)
	}
	if n := other.pipeline(jute.OpCreate, 0, 50); n != 50 {
		t.Errorf("%d of 50 creates succeeded after the deletes, want all", n)
	}

	// An empty member receives the whole tree.
	if err := other.stop(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(other.dir); err != nil {
		t.Fatal(err)
	}
	start(other)
	kill(c.members...)
}
