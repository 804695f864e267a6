package server

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

const (
	readonlyRoute, eventualRoute = "/config", "/services"
	// Every value is an instance record, so that configuration and discovery can share it.
	oldAddress, newAddress = "10.9.0.1:80", "10.9.0.2:80"
	unrelatedPath          = "/unrelated"
	simulatedDNSPort       = ":8600"
)

// tableCluster is the topology of one row of the outage table. Member 0 is the one that survives or
// restarts.
type tableCluster struct {
	simulation
	t      *testing.T
	row    tableRow
	cells  []*tableCell
	index  int                         // the node that the readers use
	served atomic.Pointer[tableServer] // nil while that node is down
	failed bool                        // the outage has begun
}

// tableServer is one run of the readers' node.
type tableServer struct {
	*Server
	node interface {
		Node
		Get(ctx context.Context, path string) ([]byte, tiers.Stat, error)
	}
}

func newTableCluster(t *testing.T, row tableRow, readers []tableReader) *tableCluster {
	c := &tableCluster{t: t, row: row}
	c.Cluster = seeded.NewCluster(t, outageMembers)
	c.net = c.machine(0).Net
	files := t.TempDir()
	for _, r := range readers {
		cell := &tableCell{
			tableReader: r, cluster: c, dir: r.route + "/" + r.name, file: filepath.Join(files, r.name),
		}
		c.cells = append(c.cells, cell)
		c.put(t, 0, cell.path(), instanceRecord(oldAddress))
		if r.route == readonlyRoute {
			c.put(t, 0, cell.sibling(), instanceRecord(oldAddress))
		}
	}
	c.put(t, 0, unrelatedPath, "")
	<-time.After(2 * time.Second) // until gossip has reached every member

	if row.server != atMember {
		c.addAgent()
	}
	c.Go(c.index, c.serve)
	c.awaitServer()
	return c
}

func instanceRecord(address string) string { return fmt.Sprintf(`{"addr":%q}`, address) }

func (c *tableCluster) machine(node int) *clustertest.Machine {
	return c.Network(node).(*clustertest.Machine)
}

// addAgent adds the readers' agent. Behind a relay, it cannot reach the members directly.
func (c *tableCluster) addAgent() {
	var relay string
	if c.row.server == behindRelay {
		c.AddAgent(func(cfg *agent.Config) {
			relay = c.Host(outageMembers) + simulatedPeerPort
			cfg.Listen = relay
		})
	}
	dir := c.t.TempDir()
	c.index = c.AddAgent(func(cfg *agent.Config) {
		cfg.Dir = dir
		if c.row.mirror {
			cfg.Mirror = []string{readonlyRoute, eventualRoute}
		}
		if relay != "" {
			cfg.Members = []string{relay}
			for member := range outageMembers {
				c.net.Cut(c.Host(outageMembers+1), c.Host(member))
			}
		}
	})
}

// serve runs a server on the readers' node.
func (c *tableCluster) serve(ctx context.Context) {
	var running tableServer
	if c.row.server == atMember {
		running.node = c.Node(c.index)
	} else {
		running.node = c.Agent(c.index)
	}
	s, err := Listen(Config{})
	if err == nil {
		defer s.Close()
		err = c.listen(s)
	}
	if err == nil {
		err = s.adopt(running.node)
	}
	if err != nil {
		c.t.Errorf("serve node %d: %v", c.index, err)
		return
	}
	running.Server = s
	c.served.Store(&running)
	<-ctx.Done()
	c.served.Store(nil)
}

func (c *tableCluster) listen(s *Server) (err error) {
	ip := c.Host(c.index)
	host := c.net.Host(ip)
	if s.zkListener, err = host.Listen(ip + simulatedClientPort); err != nil {
		return err
	}
	if !slices.ContainsFunc(c.cells, func(cell *tableCell) bool { return cell.catalog }) {
		return nil
	}
	if s.dns.tcp, err = host.Listen(ip + simulatedDNSPort); err != nil {
		return err
	}
	s.dns.udp, err = host.ListenPacket(ip + simulatedDNSPort)
	return err
}

func (c *tableCluster) awaitServer() {
	polltest.Until(c.t, "the server starts", 10*time.Millisecond, valueLimit,
		func() bool { return c.served.Load() != nil })
}

func (c *tableCluster) dial(ctx context.Context, port string) (net.Conn, error) {
	return c.Network(c.index).Dial(ctx, c.Host(c.index)+port)
}

// each calls f for all cells concurrently, and waits for the calls.
func (c *tableCluster) each(f func(*tableCell)) {
	var calls sync.WaitGroup
	for _, cell := range c.cells {
		calls.Go(func() { f(cell) })
	}
	calls.Wait()
}

// warmUpTime is the time in which an agent loads its cache and, if the row needs that, saves it.
func (c *tableCluster) warmUpTime() time.Duration {
	if c.row.meanwhile == agentRestarts {
		return 12 * time.Second
	}
	return 3 * time.Second
}

// writeUnrelated makes every client see a zxid that no cached subtree contains.
func (c *tableCluster) writeUnrelated() {
	_, err := data.Put(c.t.Context(), c.served.Load().node, unrelatedPath, nil)
	mustDo(c.t, "write "+unrelatedPath, err)
	c.each(func(cell *tableCell) {
		if cell.session && cell.read != nil {
			cell.readUnrelated()
		}
	})
}

// kill crashes a node, whose host then refuses connections.
func (c *tableCluster) kill(node int) {
	if node == c.index {
		c.each((*tableCell).stop)
	}
	c.Crash(node)
	c.net.Up(c.Host(node))
}

func (c *tableCluster) beginOutage() {
	c.failed = true
	for member := range outageMembers {
		switch {
		case c.row.outage == allSilent:
			c.Cluster.Pause(member)
		case c.row.outage != oneSurvives || member != 0:
			c.kill(member)
		}
	}
	if c.row.outage == oneRestarts {
		c.Restart(0)
		c.awaitServer()
	}
}

// interrupt causes the row's event. A stopped reader starts with its next read.
func (c *tableCluster) interrupt() {
	switch c.row.meanwhile {
	case readerReconnects:
		c.each((*tableCell).stop)
	case agentRestarts:
		c.kill(c.index)
		c.Restart(c.index)
		c.awaitServer()
	}
}

// endOutage restores the quorum, and changes every reader's value.
func (c *tableCluster) endOutage() {
	for member := range outageMembers {
		switch {
		case c.row.outage == allSilent:
			c.Resume(member)
		case c.row.outage == allRefuse || member != 0:
			c.Restart(member)
		}
	}
	c.WaitReady()
	for _, cell := range c.cells {
		c.put(c.t, 1, cell.path(), instanceRecord(newAddress))
		if cell.session {
			c.put(c.t, 1, cell.missing(), instanceRecord(newAddress))
		}
	}
}
