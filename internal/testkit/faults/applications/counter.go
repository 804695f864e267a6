package applications

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
)

// counter increments two znodes under a guard, with reads and writes that have no conditions on
// those znodes. Each holder must read equal values, which include every acknowledged increment.
type counter struct {
	env            *Env
	guard          guard
	lock, fence    string
	total, sibling string

	mu sync.Mutex
	// highest is the highest value of which a process knows that it was written. Each increment is
	// either acknowledged, or has an unknown outcome, or was not applied.
	highest, acknowledged, unknown int
}

func newCounter(env *Env, g guard) *counter {
	name := strings.NewReplacer(" ", "-", "'", "").Replace(g.name)
	dir := env.dataPath(name)
	c := &counter{
		env: env, guard: g, lock: env.lockPath(name), fence: "/data/fence-" + env.Name + "-" + name,
		total: dir + "/total", sibling: dir + "/sibling",
	}
	if env.intN(2) == 0 { // the two znodes have separate feeds, and may have different routes
		c.sibling = env.dataPath(name + "-sibling")
	}
	return c
}

func (c *counter) String() string {
	return fmt.Sprintf("the counter %s under %s at %s", c.total, c.guard.name, c.lock)
}

func (c *counter) Setup(ctx context.Context, client Client) error {
	zero := []byte("0")
	_, err := new(data.Txn).Create(c.total, zero).Create(c.sibling, zero).Create(c.fence, zero).
		Commit(ctx, client)
	return err
}

func (c *counter) Run(ctx context.Context, p Process) {
	p.preload(ctx, c.total, c.sibling)
	for ctx.Err() == nil {
		var err error
		if c.guard.name == writeLock && c.env.intN(3) == 0 {
			err = c.readShared(ctx, p)
		} else {
			err = c.guard.hold(ctx, p, c.lock, func(g grant) { c.increment(p, g) })
		}
		c.env.failed(ctx, p, "holding "+c.guard.name, err)
		c.env.pause(ctx)
	}
}

// readShared checks the counter under a read lock.
func (c *counter) readShared(ctx context.Context, p Process) error {
	held, err := lock.NewRW(p, c.lock).RLock(ctx)
	return withLock(ctx, held, err, func(g grant) {
		if _, ok := c.read(g.ctx, p); ok {
			c.env.Count(sharedReads, 1)
		}
	})
}

// read returns the counter, and checks it. ctx must be done before the process loses its grant.
func (c *counter) read(ctx context.Context, p Process) (n int, ok bool) {
	total, err := p.getHeld(ctx, c.total)
	sibling, siblingErr := p.getHeld(ctx, c.sibling)
	if c.env.failed(ctx, p, "get "+c.total, errors.Join(err, siblingErr)) || ctx.Err() != nil {
		return 0, false
	}
	n, err = strconv.Atoi(total)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil || total != sibling:
		c.env.Violation("%s: %v is %q, but its sibling %s is %q", p.Name, c, total, c.sibling, sibling)
	case n < c.highest:
		c.env.Violation("%s: %v is %d, but an earlier holder had %d", p.Name, c, n, c.highest)
	}
	c.highest = max(c.highest, n)
	return n, true
}

func (c *counter) increment(p Process, g grant) {
	var guarded *data.Txn
	ctx := g.ctx
	if c.env.Faults {
		var err error
		if guarded, err = g.begin(p, c.fence); c.env.failed(ctx, p, "fence "+c.total, err) {
			return
		}
	} else {
		ctx = context.WithoutCancel(ctx) // a planned handover waits for the holder
	}
	n, ok := c.read(ctx, p)
	if !ok {
		return
	}
	c.env.pause(ctx)
	err := c.write(ctx, p, guarded, n+1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.env.failed(ctx, p, "put "+c.total, err) {
		c.highest = max(c.highest, n+1)
		c.acknowledged++
		c.env.Count("increments under "+c.guard.name, 1)
		c.env.Count("increments "+p.Place, 1)
	} else if errors.Is(err, strata.ErrUnknownOutcome) {
		c.unknown++
	}
}

// write sets both znodes to n: in the guarded transaction, or with two calls if that is nil.
func (c *counter) write(ctx context.Context, p Process, guarded *data.Txn, n int) error {
	value := []byte(strconv.Itoa(n))
	if guarded != nil {
		_, err := guarded.Put(c.sibling, value).Put(c.total, value).Commit(ctx, p)
		return err
	}
	if _, err := data.Put(ctx, p, c.sibling, value); err != nil {
		return err
	}
	_, err := data.Put(ctx, p, c.total, value)
	return err
}

func (c *counter) Progress() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acknowledged
}

func (c *counter) Finish() bool { return true }

func (c *counter) Check(ctx context.Context, client Client) error {
	got, err := new(data.Txn).Get(c.total).Get(c.sibling).Do(ctx, client)
	if err != nil {
		return err
	}
	total, sibling := string(got[0].Value), string(got[1].Value)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n, err := strconv.Atoi(total); err != nil || n < c.acknowledged || n > c.acknowledged+c.unknown {
		c.env.Violation("%v ends at %q after %d increments, and %d more with an unknown outcome",
			c, total, c.acknowledged, c.unknown)
	}
	if total != sibling {
		c.env.Violation("%v ends at %q, but its sibling at %q", c, total, sibling)
	}
	return nil
}
