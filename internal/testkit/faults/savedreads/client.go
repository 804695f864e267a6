package savedreads

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// requestTimeout is short, so that a client sends many requests during an outage.
const requestTimeout = time.Second

// restart describes a process that has started without a quorum.
type restart struct {
	first  time.Time // the member's first start in this outage
	latest time.Time // the start of this process
}

// client is the application in one process of a member.
type client struct {
	Process
	history *history
	member  int

	cancel, cancelProbes context.CancelFunc
	work, probes         sync.WaitGroup

	// history.mu guards these fields.
	restart  *restart   // nil if the member may have a quorum
	seen     tiers.Zxid // the newest write that a read, a batch or an event has shown
	lastRead tiers.Zxid // of the newest state that a read has returned
}

func startClient(
	ctx context.Context, h *history, member int, p Process, r *restart, seed uint64,
) *client {
	c := &client{Process: p, history: h, member: member, restart: r}
	ctx, c.cancel = context.WithCancel(ctx)
	c.work.Go(func() { repeat(ctx, rand.New(rand.NewPCG(seed, 0)), c.write) })
	c.work.Go(func() { repeat(ctx, rand.New(rand.NewPCG(seed, 1)), c.read) })
	c.work.Go(func() { c.watch(ctx) })
	c.work.Go(func() {
		for c.follow(ctx); sleep(ctx, requestTimeout); {
			c.follow(ctx)
		}
	})

	var probeCtx context.Context
	probeCtx, c.cancelProbes = context.WithCancel(ctx)
	if r != nil {
		c.probes.Go(func() { repeat(probeCtx, rand.New(rand.NewPCG(seed, 2)), c.probe) })
	}
	return c
}

// repeat calls f about twice per second, until ctx is canceled.
func repeat(ctx context.Context, r *rand.Rand, f func(context.Context, *rand.Rand)) {
	for sleep(ctx, time.Duration(r.Int64N(int64(time.Second)))) {
		requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		f(requestCtx, r)
		cancel()
	}
}

// expectQuorum must be called before the member can reach a quorum again.
func (c *client) expectQuorum() {
	c.cancelProbes()
	c.probes.Wait()
	c.history.mu.Lock()
	defer c.history.mu.Unlock()
	c.restart = nil
}

func (c *client) stop() {
	c.cancel()
	c.expectQuorum()
	c.work.Wait()
}

func create(ctx context.Context, t tiers.Tier, znode string) error {
	_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: znode, Mode: tiers.Persistent, ACL: tiers.OpenACL},
	}})
	return err
}

func (c *client) write(ctx context.Context, _ *rand.Rand) {
	name := c.history.newName()
	if create(ctx, c.Readonly, path.Join(c.history.dir, name)) == nil {
		c.history.acknowledge(c, name)
	}
}

// read lists the directory, in either of the two ways that a tier offers.
func (c *client) read(ctx context.Context, r *rand.Rand) {
	q := tiers.Query{Path: c.history.dir, Want: tiers.WantChildren}
	o := observation{kind: "read", floor: c.history.lastSeen(c)}
	began := time.Now()
	var v tiers.View
	var err error
	if r.IntN(2) == 0 {
		v, err = c.Readonly.Read(ctx, q)
	} else {
		var receipt tiers.Receipt
		receipt, err = c.Readonly.Follow(ctx, q, nil).Wait(ctx)
		v = receipt.View
	}
	if err == nil || errors.Is(err, tiers.ErrNoNode) {
		o.names, o.zxid, o.fresh = v.Children, v.Zxid, began.Add(-v.Staleness)
		c.history.record(c, o)
	}
}

// follow records the states of a change feed, until the feed fails.
func (c *client) follow(ctx context.Context) {
	feed, err := tiers.FeedOf(c.Readonly, tiers.FeedQuery{Path: c.history.dir})
	if err != nil {
		return
	}
	defer feed.Close()
	names := make(map[string]bool)
	for {
		b, err := feed.Next(ctx)
		if err != nil {
			return
		}
		if b.RenewAll {
			clear(names)
		}
		for _, change := range b.Changes {
			if change.Path != c.history.dir && !change.Deleted {
				names[path.Base(change.Path)] = true
			}
		}
		if b.Complete { // a feed may lag behind the reads, so its batches have no floor
			c.history.record(c, observation{
				kind: feedBatch, names: slices.Sorted(maps.Keys(names)), zxid: b.Progress.Zxid,
				fresh: b.Fresh,
			})
		}
	}
}

// watch sets a recursive watch once the member accepts it, and keeps it until ctx is canceled.
func (c *client) watch(ctx context.Context) {
	for {
		w := &watch{client: c}
		v, err := c.Readonly.Read(ctx, tiers.Query{
			Path: c.history.dir, Want: tiers.WantNothing,
			Watch: &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeRecursive},
		})
		if err == nil {
			<-ctx.Done()
			c.history.closeWatch(w, v.Zxid)
			c.Readonly.Unwatch(w, c.history.dir, tiers.ScopeAny)
		}
		if !sleep(ctx, requestTimeout/2) {
			return
		}
	}
}

// probe sends a request that needs a quorum.
func (c *client) probe(ctx context.Context, r *rand.Rand) {
	var request string
	var err error
	switch n := r.IntN(3); {
	case n == 0 && c.Lock != nil:
		request, err = "lock", c.Lock(ctx)
	case n == 1:
		request = "fresh read"
		_, err = c.Readonly.Read(ctx, tiers.Query{Path: c.history.dir, Want: tiers.WantStat, Fresh: true})
	default:
		request = "strong read"
		_, err = c.Strong.Read(ctx, tiers.Query{Path: "/strong/missing", Want: tiers.WantStat})
	}
	c.history.recordProbe(c, request, err == nil || errors.Is(err, tiers.ErrNoNode))
}
