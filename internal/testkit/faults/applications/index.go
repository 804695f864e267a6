package applications

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

const (
	liveItems  = 3 // the items that exist at a time
	indexSlots = 4
	// watchMarks is the mean number of marks after which a process starts a new watch.
	watchMarks = 15
)

// index keeps a copy of a subtree in each process, with a recursive watch. The subtree advances
// through numbered revisions, one transaction each, and its contents follow from the number. At every
// mark, a copy must equal one revision, which must be the one at the mark's zxid.
type index struct {
	env *Env
	dir string

	mu        sync.Mutex
	commits   map[int]commit     // the acknowledged revisions
	latest    int                // the highest of those
	marks     map[int]tiers.Zxid // the highest zxid of a mark at each revision
	copies    map[*indexCopy]int // the revision of each running watch
	finishing bool
}

// commit is the result of an acknowledged transaction.
type commit struct {
	zxid         tiers.Zxid
	acknowledged time.Time
}

func newIndex(env *Env) *index {
	return &index{
		env: env, dir: env.dataPath("index"), commits: make(map[int]commit),
		marks: make(map[int]tiers.Zxid), copies: make(map[*indexCopy]int),
	}
}

func (x *index) String() string { return "the index of " + x.dir }

func (x *index) head() string      { return x.dir + "/head" }
func (x *index) item(n int) string { return fmt.Sprint(x.dir, "/item", n) }
func (x *index) slot(n int) string { return fmt.Sprint(x.dir, "/slot", n%indexSlots) }

// revision returns the values of the subtree at revision n, by path.
func (x *index) revision(n int) map[string]string {
	values := map[string]string{x.dir: "", x.head(): strconv.Itoa(n)}
	for i := max(1, n-indexSlots+1); i <= n; i++ {
		values[x.slot(i)] = strconv.Itoa(i)
	}
	for i := max(1, n-liveItems+1); i <= n; i++ {
		values[x.item(i)], values[x.item(i)+"/detail"] = "", strconv.Itoa(i)
	}
	return values
}

func (x *index) Setup(ctx context.Context, c Client) error {
	_, _, err := data.Create(ctx, c, x.head(), []byte("0"))
	return err
}

func (x *index) Run(ctx context.Context, p Process) {
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for ; ctx.Err() == nil; x.env.pause(ctx) {
			if err := x.advance(ctx, p); !errors.Is(err, strata.ErrBadVersion) {
				x.env.failed(ctx, p, "advance "+x.dir, err)
			}
			x.env.pause(ctx)
		}
	})
	for ; ctx.Err() == nil; x.env.pause(ctx) {
		x.env.failed(ctx, p, "watch "+x.dir, x.watch(ctx, p))
	}
}

// advance commits the next revision, unless another process does so first.
func (x *index) advance(ctx context.Context, p Process) error {
	x.mu.Lock()
	finishing := x.finishing
	x.mu.Unlock()
	if finishing {
		return nil
	}
	head, stat, err := data.Get(ctx, p, x.head())
	if err != nil {
		return err
	}
	n, _ := strconv.Atoi(string(head)) // the watches check the value
	n++
	value := []byte(strconv.Itoa(n))
	txn := new(data.Txn).Put(x.head(), value, data.IfMzxid(stat.Mzxid)).Put(x.slot(n), value).
		Put(x.item(n)+"/detail", value).
		Delete(x.item(n-liveItems)+"/detail", data.MissingOK()).
		Delete(x.item(n-liveItems), data.MissingOK())
	stats, err := txn.Commit(ctx, p)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.commits[n], x.latest = commit{stats[0].Mzxid, time.Now()}, max(x.latest, n)
	return nil
}

// indexCopy is the state of one watch.
type indexCopy struct {
	*index
	p      Process
	values map[string]string
	// at and zxid describe the last mark. Before the first, at is the lowest revision that it may have.
	at   int
	zxid tiers.Zxid
}

// watch maintains a copy for a random number of marks. Its consumer is sometimes slow.
func (x *index) watch(ctx context.Context, p Process) error {
	c := &indexCopy{index: x, p: p, values: make(map[string]string)}
	if p.Tier().Contract(x.dir).Linearizable {
		c.at = x.Progress()
	}
	c.publish(-1)
	defer func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		delete(x.copies, c)
	}()
	for event, err := range data.Watch(ctx, p, x.dir, data.Recursive(), data.OnFresh(c.checkFresh)) {
		if err != nil {
			return err
		}
		switch event.Kind {
		case data.Present:
			c.values[event.Path] = string(event.Value)
		case data.Deleted:
			delete(c.values, event.Path)
		case data.Complete:
		}
		if !event.Last {
			continue
		}
		c.checkMark(&event)
		c.checkRead(ctx)
		switch x.env.intN(watchMarks) {
		case 0:
			return nil
		case 1, 2:
			x.env.pause(ctx)
		}
	}
	return nil
}

func (c *indexCopy) publish(revision int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.copies[c] = revision
	c.marks[revision] = max(c.marks[revision], c.zxid)
}

func (c *indexCopy) checkMark(event *data.Event) {
	n, _ := strconv.Atoi(c.values[c.head()]) // an invalid number matches no revision
	switch {
	case !event.Consistent:
		c.env.Violation("%s: %v has a mark that is not consistent", c.p.Name, c.index)
	case !maps.Equal(c.values, c.revision(n)):
		c.env.Violation("%s: %v is %v at zxid %v, want %v",
			c.p.Name, c.index, c.values, event.Zxid, c.revision(n))
	case n < c.at || event.Zxid < c.zxid:
		c.env.Violation("%s: %v is at revision %d and zxid %v, want at least %d and %v",
			c.p.Name, c.index, n, event.Zxid, c.at, c.zxid)
	}
	c.mu.Lock()
	first := c.commits[n].zxid
	c.mu.Unlock()
	if event.Zxid < first {
		c.env.Violation("%s: %v is at revision %d and zxid %v, but that revision has the zxid %v",
			c.p.Name, c.index, n, event.Zxid, first)
	}
	c.at, c.zxid = n, event.Zxid
	c.publish(n)
	c.env.Count(indexMarks, 1)
}

// checkRead verifies that a read after a mark is not older than the mark.
func (c *indexCopy) checkRead(ctx context.Context) {
	head, err := c.p.get(ctx, c.head())
	if c.env.failed(ctx, c.p, "get "+c.head(), err) {
		return
	}
	if n, _ := strconv.Atoi(head); n < c.at {
		c.env.Violation("%s: %s is %q after a mark at revision %d", c.p.Name, c.head(), head, c.at)
	}
}

// checkFresh verifies that the copy has every revision that was acknowledged before asOf.
func (c *indexCopy) checkFresh(asOf time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := c.at + 1; n <= c.latest; n++ {
		if next, ok := c.commits[n]; ok && next.acknowledged.Before(asOf) {
			c.env.Violation("%s: %v is at revision %d, but claims the writes until %v after revision %d",
				c.p.Name, c.index, c.at, asOf.Sub(next.acknowledged), n)
		}
	}
}

func (x *index) Progress() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.latest
}

func (x *index) Finish() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.finishing = true
	for _, n := range x.copies {
		if n < x.latest {
			return false
		}
	}
	return true
}

func (x *index) Check(context.Context, Client) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for n, zxid := range x.marks {
		if next, ok := x.commits[n+1]; ok && zxid >= next.zxid {
			x.env.Violation("%v was at revision %d at zxid %v, but the next revision has the zxid %v",
				x, n, zxid, next.zxid)
		}
	}
	return nil
}
