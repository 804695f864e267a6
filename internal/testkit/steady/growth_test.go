//go:build long

package steady_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/testkit/steady"
)

func TestMain(m *testing.M) {
	ramdisk.Use()
	runtime.GOMAXPROCS(1) // takes less CPU time, and makes batches more repeatable
	m.Run()
}

const (
	memoryLimit = 128 << 20
	budget      = (memoryLimit - 32<<20) * 2 / 5

	// cleanupTime covers the reaper's interval of a minute for a znode and then for its parent, and
	// the 35 seconds for which members keep a tombstone that all of them have.
	cleanupTime = 3 * time.Minute
	// idleTime is a multiple of the intervals of the frequent background tasks.
	idleTime = time.Minute
	// trailingEntries is the most entries that remain in the Raft log after a snapshot.
	trailingEntries = 8192
)

// usage is the resource use of a cluster, or a difference between two of them.
type usage struct {
	heap       int64 // live bytes of all nodes
	goroutines int64
	data       int64 // bytes that one member counts against its memory budget
	backup     int64 // bytes
	files      int64 // bytes on all members' disks, except for logs and snapshots
	idleAllocs int64 // allocations of all nodes during idleTime
	idleBytes  int64 // size of those allocations
}

// Each workload runs twice, alternating between a member and an agent. The second run must leave
// the cluster with the same resource use as the first.
//
// Retained data is excluded in three ways. A row's rounds fill whatever is limited by count or size,
// such as a version history. Its retention passes before each measurement. For any other
// retained data, the row states a bound. The heap is that of the process, so rows are not parallel.
func TestSteadyWorkloadsNeedConstantResources(t *testing.T) {
	longtest.Require(t)
	for _, row := range []struct {
		name      string
		workload  steady.Workload
		rounds    int           // in each run
		pause     time.Duration // after each round
		retention time.Duration // in addition to cleanupTime
		retained  usage         // the most that the second run may add
		gossip    bool          // use two members instead of one, which takes more than twice the time
	}{
		{name: "locks", workload: steady.Locks, rounds: 10_000},
		// The eventual tier remembers ended sessions for an hour. The replicated tree remembers
		// 8,192 to 16,384 closed ones, and an agent those of its last two active minutes.
		{
			name: "sessions", workload: steady.Sessions, rounds: 9000, pause: 20 * time.Millisecond,
			retention: time.Hour, retained: usage{heap: 8192*40 + 1500*200},
		},
		// A parent lists its expired children for 11 minutes, which a run outlasts. These rounds do
		// not fill the queues of 32,768 expiries in each tree, or the file of 4,096 ended sessions,
		// and do not wait for the hour.
		{
			name: "expiries", workload: steady.Expiries, rounds: 1500, pause: 500 * time.Millisecond,
			retained: usage{heap: 1500 * 3 * 128, files: 1500 * 9},
		},
		{name: "queues", workload: steady.Queues, rounds: 10_000},
		{name: "registrations", workload: steady.Registrations, rounds: 3000, gossip: true},
		{name: "drains", workload: steady.Drains, rounds: 600},
		{name: "configuration", workload: steady.Configuration, rounds: 10_000},
		// Chunks are kept for ten minutes. Old versions take up to half of the budget.
		{
			name: "large values", workload: steady.LargeValues, rounds: 8, pause: 6 * time.Minute,
			retention: 10 * time.Minute,
			retained:  usage{heap: budget / 2, data: budget / 2, backup: budget / 2},
		},
		{name: "TTLs", workload: steady.TTLs, rounds: 10_000},
		// A member keeps the sequence counters of 1,000 to 2,000 deleted parents. It keeps the
		// child list counter of each one for 24 hours, which would take too long to simulate.
		{
			name: "eventual parents", workload: steady.EventualParents, rounds: 3000,
			retained: usage{heap: 1000*200 + 3000*512, data: 3000 * 512, files: 1000 * 48},
		},
		// An agent drops an unused subtree from its cache within ten minutes.
		{name: "watches", workload: steady.Watches, rounds: 5000, retention: 10 * time.Minute},
	} {
		t.Run(row.name, func(t *testing.T) {
			faketime.TestWithin(t, 4*time.Hour, func(t *testing.T) {
				members := 1
				if row.gossip {
					members = 2
				}
				c := newCluster(t, members)
				var after [2]usage
				for run := range after {
					for i := range row.rounds {
						c.runRound(t, row.workload, run*row.rounds+i)
						time.Sleep(max(row.pause, time.Millisecond))
					}
					after[run] = c.measure(t, row.retention)
				}
				checkGrowth(t, after[0], after[1], row.retained)
			})
		})
	}
}

func checkGrowth(t *testing.T, first, second, retained usage) {
	t.Helper()
	for _, m := range []struct {
		name                   string
		first, second, allowed int64
	}{
		// The sizes of buffers depend on how requests were batched.
		{"heap bytes", first.heap, second.heap, retained.heap + 640<<10},
		{"goroutines", first.goroutines, second.goroutines, 10},
		{"bytes in the memory budget", first.data, second.data, retained.data + 4<<10},
		// The outcomes of recent writes are evicted 1,024 at a time.
		{"backup bytes", first.backup, second.backup, retained.backup + 1024*40},
		{"file bytes", first.files, second.files, retained.files + 4<<10},
		{"idle allocations", first.idleAllocs, second.idleAllocs, first.idleAllocs / 10},
		{"idle allocated bytes", first.idleBytes, second.idleBytes, first.idleBytes / 4},
	} {
		report := t.Logf
		if m.second-m.first > m.allowed {
			report = t.Errorf
		}
		report("%s = %d after the first run, and changed by %+d in the second; want at most %+d",
			m.name, m.first, m.second-m.first, m.allowed)
	}
}

// cluster has members and an agent on a simulated network. Package coordtest would keep the Raft
// log and the snapshots in the heap, so these members use files.
type cluster struct {
	member  *coord.Node
	clients []strata.Client // the member and the agent
	dirs    []string
}

// fullSegments hides the simulated network's choice of small log segments. Each segment keeps a
// buffer, so with small ones the heap would follow the sawtooth of the Raft log.
type fullSegments struct{ peernet.Network }

func newCluster(t *testing.T, members int) *cluster {
	c, network := new(cluster), simnet.New(1)
	var addresses []string
	for i := range members {
		addresses = append(addresses, fmt.Sprintf("10.0.0.%d:7400", i+1))
		c.dirs = append(c.dirs, t.TempDir())
	}
	nodes := make([]*coord.Node, members)
	for i := range nodes {
		host, _, _ := strings.Cut(addresses[i], ":")
		node, err := coord.Open(t.Context(), coord.Config{
			Name: fmt.Sprint("m", i), Dir: c.dirs[i], Bind: addresses[i],
			Network: fullSegments{network.Host(host)},
			Join:    addresses, BootstrapExpect: members, MemoryLimit: memoryLimit,
			Heartbeat: 2 * time.Second, // makes idle hours cheaper
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { node.Close() })
		nodes[i] = node
	}
	for _, node := range nodes {
		if err := node.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	remote, err := agent.Open(t.Context(), agent.Config{
		Members: addresses, Network: network.Host("10.0.1.1"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { remote.Close() })
	c.member, c.clients = nodes[0], []strata.Client{nodes[0], remote}
	for _, client := range c.clients {
		if err := steady.Prepare(t.Context(), client); err != nil {
			t.Fatal(err)
		}
	}
	// Members remember the checksums of up to 32,768 log entries, and backups encode the numbers of
	// the first 65,536 writes in fewer bytes.
	for range 1 << 15 {
		c.overwrite(t, 2)
	}
	return c
}

func (c *cluster) overwrite(t *testing.T, count int) {
	if err := steady.Overwrite(t.Context(), c.member, count); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) runRound(t *testing.T, workload steady.Workload, n int) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := workload(ctx, c.clients[n%len(c.clients)], n); err != nil {
		t.Fatalf("round %d: %v", n, err)
	}
}

// measure returns the resource use once the cluster has had time to discard its retained data.
func (c *cluster) measure(t *testing.T, retention time.Duration) usage {
	time.Sleep(retention + cleanupTime)
	// For a metric, hashicorp/raft reads its oldest log entry every ten seconds. Make that entry a
	// small one in every measurement.
	for range trailingEntries {
		c.overwrite(t, 1)
	}
	// Give the recent writes the same size in every measurement. One burst would leave the
	// connections with buffers of a random size.
	const burst = 128
	for range steady.RecentWrites / burst {
		c.overwrite(t, burst)
		time.Sleep(20 * time.Millisecond)
	}
	time.Sleep(10 * time.Second) // for the snapshot that an idle member takes

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	time.Sleep(idleTime)
	runtime.GC()
	runtime.GC() // empties every sync.Pool
	runtime.ReadMemStats(&after)
	u := usage{
		heap: int64(after.HeapAlloc), goroutines: int64(runtime.NumGoroutine()),
		data:       c.member.Memory().Data,
		idleAllocs: int64(after.Mallocs - before.Mallocs),
		idleBytes:  int64(after.TotalAlloc - before.TotalAlloc),
	}
	if _, err := c.member.Backup(t.Context(), byteCounter{&u.backup}, false); err != nil {
		t.Fatal(err)
	}
	for _, dir := range c.dirs {
		disk, err := steady.MeasureDisk(dir)
		if err != nil {
			t.Fatal(err)
		}
		u.files += disk.Other
	}
	return u
}

// byteCounter is an io.Writer that only counts.
type byteCounter struct{ total *int64 }

func (c byteCounter) Write(p []byte) (int, error) {
	*c.total += int64(len(p))
	return len(p), nil
}
