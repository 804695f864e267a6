package overload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/tiers"
)

// bulkLoad is one kind of excessive write load. write returns the acknowledged writes per second.
type bulkLoad struct {
	name  string
	write func(ctx context.Context, c *cluster.Cluster, p *plan) (rate float64, err error)
}

var bulkLoads = []bulkLoad{
	{"no bulk writers", func(context.Context, *cluster.Cluster, *plan) (float64, error) { return 0, nil }},
	{"clients with four 256 KiB writes in flight", zooKeeperWriters(4, 256<<10)},
	{"clients with 1,000 100-byte writes in flight", zooKeeperWriters(1000, 100)},
	{"Go agents with 50 64 KiB writes in flight", goWriters(50, 64<<10)},
}

// zooKeeperWriters returns a load of ZooKeeper clients with depth writes in flight each.
func zooKeeperWriters(depth, size int) func(context.Context, *cluster.Cluster, *plan) (float64, error) {
	return func(ctx context.Context, c *cluster.Cluster, p *plan) (float64, error) {
		spec := load.Spec{
			Op: "set", Servers: c.Servers(), Root: fmt.Sprint("/bulk-", size),
			Keys: max(1, min(100, (900<<10)/size)), Size: size, Sessions: p.writers, Depth: depth,
			Warmup: p.length / 3, Duration: p.length,
		}
		var out bytes.Buffer
		if err := zk.Closed(ctx, spec, load.NewOut(&out)); err != nil {
			return 0, err
		}
		for lines := json.NewDecoder(&out); ; {
			var l load.Line
			if err := lines.Decode(&l); err != nil {
				return 0, fmt.Errorf("read driver result: %w", err)
			}
			switch r := l.Result; {
			case r == nil:
			case len(r.Errors) > 0:
				return 0, fmt.Errorf("writes failed: %v", r.Errors)
			default:
				return float64(r.Count) / r.Seconds, nil
			}
		}
	}
}

// goWriters returns a load of sessionless agents with depth writes in flight each. A throttled
// write counts as neither a failure nor a success.
func goWriters(depth, size int) func(context.Context, *cluster.Cluster, *plan) (float64, error) {
	return func(ctx context.Context, c *cluster.Cluster, p *plan) (float64, error) {
		var written atomic.Int64
		start := time.Now()
		until := start.Add(p.length + p.length/3)
		err := load.Each(max(1, p.writers/10), func(i int) (err error) {
			a, err := agent.Open(ctx, agent.Config{Members: c.Members()})
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, a.Close()) }()
			path, data := fmt.Sprintf("/program-%d", i), make([]byte, size)
			if _, err := tiers.Do(ctx, a.Tier(), tiers.Txn{Ops: []tiers.Op{{
				Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL,
			}}}); err != nil {
				return err
			}
			return load.Each(depth, func(int) error {
				for time.Now().Before(until) {
					_, err := tiers.Do(ctx, a.Tier(), tiers.Txn{Ops: []tiers.Op{{
						Kind: tiers.OpSetData, Path: path, Data: data, Version: tiers.AnyVersion,
					}}})
					switch limited := (*tiers.LimitedError)(nil); {
					case err == nil:
						written.Add(1)
					case !errors.As(err, &limited):
						return err
					}
				}
				return nil
			})
		})
		return float64(written.Load()) / time.Since(start).Seconds(), err
	}
}
