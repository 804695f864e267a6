package clustertest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// Machine is a simulated host for one real member or agent, which receives it as Config.Network. It
// provides a network interface and a disk, and intercepts the application's writes and sessions.
// Its methods are safe for concurrent use.
type Machine struct {
	peernet.Network
	Net *simnet.Net
	IP  string
	// Fsync is the duration of an fsync on the machine's disk. Set it before the first start.
	Fsync time.Duration
	// WrapTier, if not nil, injects a bug into the tier that the application and its servers use.
	// Set it before the first start.
	WrapTier func(tiers.Tier) tiers.Tier
	// Log is an output for Config.Logger. PowerOff ends its stall.
	Log Log

	instantReads atomic.Int64

	mu       sync.Mutex    // guards the fields below
	disk     *simdisk.Disk // nil until a member has opened its stores
	down     bool
	lose     []string // the paths passed to LoseResponse that no write has matched yet
	sessions map[tiers.SessionID]heldSession
}

var (
	_ simhook.Interceptor = (*Machine)(nil)
	_ simhook.Disk        = (*Machine)(nil)
)

// NewMachine returns a running machine with the given address on net.
func NewMachine(net *simnet.Net, ip string) *Machine {
	return &Machine{
		Network: net.Host(ip), Net: net, IP: ip, sessions: make(map[tiers.SessionID]heldSession),
		Log: Log{host: ip},
	}
}

// SimulatedFiles implements simhook.Disk for the files that are not on the simulated disk.
func (m *Machine) SimulatedFiles() atomicfile.FS { return simhook.Files(m.Network) }

// RaftStores opens the stores that replace the files in a member's Raft directory, dir. The stores
// are empty if dir is new or has been deleted.
func (m *Machine) RaftStores(dir string) (*strong.Stores, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := os.Stat(dir); m.disk == nil || errors.Is(err, fs.ErrNotExist) {
		m.disk = simdisk.New(0, m.Fsync)
	}
	return OpenRaftStores(m.disk, dir)
}

// OpenRaftStores opens a member's Raft stores on a simulated disk. It also creates placeholders in
// the real Raft directory, dir, because a member refuses to restart if its Raft files are missing.
func OpenRaftStores(disk *simdisk.Disk, dir string) (*strong.Stores, error) {
	for _, name := range []string{"log", "stable.db"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			return nil, fmt.Errorf("create the simulated Raft directory: %w", err)
		}
	}
	log, stable, snapshots := disk.Open()
	return &strong.Stores{Log: log, Stable: stable, Snapshots: snapshots, Probe: disk.Prober()}, nil
}

// PowerOff disconnects the machine from the network and from its disk. The caller must then stop
// the node, whose shutdown no longer affects the cluster.
func (m *Machine) PowerOff() {
	m.Net.Down(m.IP)
	m.Log.Resume()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.down, m.lose = true, nil
	clear(m.sessions)
	if m.disk != nil {
		m.disk.Crash(simdisk.TailLost)
	}
}

// PowerOn reconnects the machine after PowerOff.
func (m *Machine) PowerOn() {
	m.mu.Lock()
	m.down = false
	m.mu.Unlock()
	m.Net.Up(m.IP)
}

// Disk returns the simulated disk of the machine's member, or nil if it has not opened one.
func (m *Machine) Disk() *simdisk.Disk {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.disk
}
