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
	"github.com/strata-coord/strata/zkcompat/jute"
)

// steps are what the others do, again and again, each time in a new session.
var steps = [4]string{"acquire a lock", "release the lock", "write 100 bytes", "close the session"}

// watch has the others do their steps, and returns how long each took.
func (p *plan) watch(
	ctx context.Context, c *cluster.Cluster,
) (waits [len(steps)]*load.Latency, err error) {
	for i := range waits {
		waits[i] = load.NewLatency()
	}
	var mu sync.Mutex
	from := time.Now().Add(p.length / 3)
	until := from.Add(p.length)
	return waits, load.Each(p.others, func(i int) error {
		for begun := time.Now(); begun.Before(until); begun = time.Now() {
			took, err := visit(ctx, c.Servers()[i%len(c.Servers())], fmt.Sprintf("/other-%d", i))
			if err != nil {
				return err
			}
			if begun.After(from) {
				mu.Lock()
				for k, d := range took {
					waits[k].Add(d)
				}
				mu.Unlock()
			}
			time.Sleep(rand.N(20 * time.Millisecond)) // they don't come all at once
		}
		return nil
	})
}

// visit does each of steps once, and writes to own.
func visit(
	ctx context.Context, server, own string,
) (took [len(steps)]time.Duration, err error) {
	conn, err := zk.Dial(ctx, server, zk.Dialing{})
	if err != nil {
		return took, err
	}
	defer conn.Cut()
	open := []jute.ACL{{
		Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone",
	}}
	do := func(took *time.Duration, op jute.NodeOp) (zk.Reply, error) {
		begun := time.Now()
		r, err := conn.Do(&op, nil)
		if err == nil && r.Code != jute.CodeOK && r.Code != jute.CodeNodeExists {
			err = fmt.Errorf("%s %s: code %d", op.Op, op.Path, r.Code)
		}
		*took = time.Since(begun)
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
	if _, err = do(new(time.Duration), lock); err != nil { // so that there is something to end
		return took, err
	}
	begun := time.Now()
	err = conn.Close()
	took[3] = time.Since(begun)
	return took, err
}
