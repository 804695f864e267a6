package watchers

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/bench/zk"
)

const (
	voters    = 3
	port      = 27200 // the first port; each server uses four
	valueSize = 100
	// heap is the heap limit of one ZooKeeper server in MiB.
	heap = 768
	jar  = "/usr/share/java/zookeeper.jar" // from Debian's package
)

// run measures both systems, one after the other.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	capacity, err := machineCapacity()
	if err != nil {
		return err
	}
	switch n, reason := capacity.clients(&p); {
	case n == 0:
		return fmt.Errorf("insufficient resources for any client: %s", reason)
	case n < p.clients:
		if _, err := fmt.Fprintf(w, "using %d clients instead of %d: %s\n", n, p.clients,
			reason); err != nil {
			return err
		}
		p.clients = n
	}
	dir, err := os.MkdirTemp("", "strata-watchers-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	binary, err := cluster.Binary(ctx, dir)
	if err != nil {
		return err
	}
	t := &scenario.Table{W: w}
	k := cluster.StrataWithAgents(binary, voters)
	strataTime, err := measure(ctx, &p, k, p.agents, "/config/bench", dir)
	if err != nil {
		return fmt.Errorf("strata: %w", err)
	}
	t.Line(fmt.Sprintf("time for %d clients on %d agents to read a change", p.clients,
		p.agents), strataTime, 2, "s")
	if _, err := os.Stat(jar); err != nil {
		_, err = fmt.Fprintln(w, "comparison skipped: install Debian's zookeeper package")
		return errors.Join(t.Err, err)
	}
	k = cluster.ZooKeeperWithObservers(jar, heap, voters)
	zooKeeperTime, err := measure(ctx, &p, k, p.observers, "/bench", dir)
	if err != nil {
		return fmt.Errorf("zookeeper: %w", err)
	}
	t.Line(fmt.Sprintf("  ZooKeeper with %d observers", p.observers), zooKeeperTime, 0, "s")
	t.Line("  Strata's time relative to ZooKeeper's", strataTime/zooKeeperTime, 0.2, "")
	return t.Err
}

// measure starts the voters, and the given number of agents or observers for the clients. It
// returns the median time until the last client has read a change, in seconds.
func measure(
	ctx context.Context, p *plan, k cluster.Kind, servers int, root, dir string,
) (seconds float64, err error) {
	c, err := cluster.Start(ctx, k, voters+servers, port, filepath.Join(dir, "cluster"))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	var out bytes.Buffer
	err = zk.MultiProcessWatchers(ctx, load.Spec{
		Kind: "many-watchers", Servers: c.Servers()[voters:], Root: root, Sessions: p.clients,
		Rounds: p.rounds, Size: valueSize,
	}, load.NewOut(&out))
	if err != nil {
		return 0, fmt.Errorf("%w\n%s", err, c.LastLogLines())
	}
	for lines := json.NewDecoder(&out); ; {
		var l load.Line
		if err := lines.Decode(&l); err != nil {
			return 0, fmt.Errorf("read driver result: %w", err)
		}
		if l.Result != nil {
			return l.Result.Values["last"], nil
		}
	}
}
