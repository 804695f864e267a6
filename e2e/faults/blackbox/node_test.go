//go:build foreign

package blackbox

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/testkit/netns"
)

const shutdownTimeout = time.Minute

// node is a host that runs one supervised process. Faults overlap, so stops and pauses nest: the
// process runs again only when every fault has released it. A new node is stopped once.
type node struct {
	name     string
	host     *netns.Host
	dir      string               // data directory
	argv     func(*node) []string // evaluated at each start
	embedded bool                 // an instance with Role Auto
	targets  []*node              // the servers or agents of a ZooKeeper client

	previous   atomic.Bool // run the previous release
	standalone atomic.Bool // list only its own address in --join

	mu      sync.Mutex
	process *execution
	stops   int
	pauses  int
}

func (n *node) String() string  { return n.name }
func (n *node) logFile() string { return n.dir + ".log" }

func (n *node) current() *execution {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

func (n *node) call(ctx context.Context, request ...string) response {
	return n.current().call(ctx, requestTimeout, request...)
}

// supervise starts the process whenever it should be running, like a service manager, until ctx is
// canceled.
func (n *node) supervise(ctx context.Context) error {
	defer n.kill()
	for sleep(ctx, 500*time.Millisecond) {
		if err := n.ensureRunning(); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) ensureRunning() (err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stops == 0 && n.pauses == 0 && !n.process.running() {
		cmd := n.host.Command(context.Background(), n.argv(n)...)
		cmd.Env = append(cmd.Env, "GOMAXPROCS=1") // Dozens of processes share the machine.
		n.process, err = startExecution(cmd, n.logFile())
	}
	return err
}

func (n *node) addStops(delta int) *execution {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stops += delta
	return n.process
}

// start reverts one kill or shutdown.
func (n *node) start() { n.addStops(-1) }

func (n *node) kill() { n.addStops(1).kill() }

// shutdown stops the process gracefully, and kills it if that fails.
func (n *node) shutdown(ctx context.Context) error {
	p := n.addStops(1)
	defer p.kill()
	if !p.running() {
		return errors.New("process is not running")
	}
	if n.embedded {
		return p.call(ctx, shutdownTimeout, "shutdown").err()
	}
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	p.signal(syscall.SIGTERM)
	select {
	case <-p.Exited():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *node) pause() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pauses++
	n.process.signal(syscall.SIGSTOP)
}

func (n *node) resume() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pauses--; n.pauses == 0 {
		n.process.signal(syscall.SIGCONT)
	}
}
