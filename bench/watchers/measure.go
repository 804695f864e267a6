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
	port      = 27200 // the first of those that are used: four for each server
	valueSize = 100
	// heap is what one ZooKeeper may use, MiB.
	heap = 768
	jar  = "/usr/share/java/zookeeper.jar" // of Debian's package
)

// run measures both systems, one after the other.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	room, err := roomHere()
	if err != nil {
		return err
	}
	switch n, why := room.clients(&p); {
	case n == 0:
		return fmt.Errorf("insufficient resources for any client: %s", why)
	case n < p.clients:
		if _, err := fmt.Fprintf(w, "using %d clients instead of %d: %s\n", n, p.clients, why); err != nil {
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
	ours, err := measure(ctx, &p, k, p.agents, "/config/bench", dir)
	if err != nil {
		return fmt.Errorf("strata: %w", err)
	}
	t.Line(fmt.Sprintf("time for %d clients on %d agents to read a change", p.clients,
		p.agents), ours, 2, "s")
	if _, err := os.Stat(jar); err != nil {
		_, err = fmt.Fprintln(w, "comparison skipped: install Debian's zookeeper package")
		return errors.Join(t.Err, err)
	}
	k = cluster.ZooKeeperWithObservers(jar, heap, voters)
	theirs, err := measure(ctx, &p, k, p.observers, "/bench", dir)
	if err != nil {
		return fmt.Errorf("zookeeper: %w", err)
	}
	t.Line(fmt.Sprintf("  ZooKeeper with %d observers", p.observers), theirs, 0, "s")
	t.Line("  Strata's time relative to ZooKeeper's", ours/theirs, 0.2, "")
	return t.Err
}

// measure starts voters, and so many servers for the clients beside them. It returns how long it
// takes until the last client has read a change, in seconds: the median of the rounds.
func measure(
	ctx context.Context, p *plan, k cluster.Kind, servers int, root, dir string,
) (seconds float64, err error) {
	c, err := cluster.Start(ctx, k, voters+servers, port, filepath.Join(dir, "cluster"))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	var out bytes.Buffer
	err = zk.Multitude(ctx, load.Spec{
		Kind: "multitude", Servers: c.Servers()[voters:], Root: root, Sessions: p.clients,
		Rounds: p.rounds, Size: valueSize,
	}, load.NewOut(&out))
	if err != nil {
		return 0, fmt.Errorf("%w\n%s", err, c.LastWords())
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
