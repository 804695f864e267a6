package overload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/internal/jute"
)

// steps are the operations that each probe client repeats, each time in a new session.
var steps = [4]string{"acquire a lock", "release the lock", "write 100 bytes", "close the session"}

// probe runs the probe clients, and returns the latencies of each step.
func (p *plan) probe(
	ctx context.Context, c *cluster.Cluster,
) (latencies [len(steps)]*load.Latency, err error) {
	for i := range latencies {
		latencies[i] = load.NewLatency()
	}
	var mu sync.Mutex
	from := time.Now().Add(p.length / 3)
	until := from.Add(p.length)
	return latencies, load.Each(p.probes, func(i int) error {
		for start := time.Now(); start.Before(until); start = time.Now() {
			took, err := probeOnce(ctx, c.Servers()[i%len(c.Servers())], fmt.Sprintf("/other-%d", i))
			if err != nil {
				return err
			}
			if start.After(from) {
				mu.Lock()
				for k, d := range took {
					latencies[k].Add(d)
				}
				mu.Unlock()
			}
			time.Sleep(rand.N(20 * time.Millisecond)) // desynchronize the clients
		}
		return nil
	})
}

// probeOnce performs each step once. own is the znode that it writes.
func probeOnce(
	ctx context.Context, server, own string,
) (took [len(steps)]time.Duration, err error) {
	conn, err := zk.Dial(ctx, server, zk.DialOptions{})
	if err != nil {
		return took, err
	}
	defer conn.Disconnect()
	open := []jute.ACL{{
		Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone",
	}}
	do := func(took *time.Duration, op jute.NodeOp) (zk.Reply, error) {
		start := time.Now()
		r, err := conn.Do(&op, nil)
		if err == nil && r.Code != jute.CodeOK && r.Code != jute.CodeNodeExists {
			err = fmt.Errorf("%s %s: code %d", op.Op, op.Path, r.Code)
		}
		*took = time.Since(start)
		return r, err
	}
	lock := jute.NodeOp{Op: jute.OpCreate, Path: "/lock-", ACL: open, Flags: 3}
	r, err := do(&took[0], lock)
	if err != nil {
		return took, err
	}
	held := jute.NodeOp{Op: jute.OpDelete, Path: jute.NewDecoder(r.Body).String(), Version: -1}
	if _, err = do(&took[1], held); err != nil {
		return took, err
	}
	if _, err = do(new(time.Duration), jute.NodeOp{
		Op: jute.OpCreate, Path: own, ACL: open,
	}); err != nil {
		return took, err
	}
	if _, err = do(&took[2], jute.NodeOp{
		Op: jute.OpSetData, Path: own, Data: make([]byte, 100), Version: -1,
	}); err != nil {
		return took, err
	}
	if _, err = do(new(time.Duration), lock); err != nil { // give the session an ephemeral znode to delete
		return took, err
	}
	start := time.Now()
	err = conn.Close()
	took[3] = time.Since(start)
	return took, err
}
