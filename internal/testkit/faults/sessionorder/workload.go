package sessionorder

import (
	"fmt"
	"math/rand/v2"
	"path"

	"github.com/strata-coord/strata/internal/jute"
)

// The prefixes of the three tiers under Strata's default routes.
const (
	strongRoute   = "/strong"
	readonlyRoute = "/config"
	eventualRoute = "/services"
)

const (
	journalDir   = strongRoute + "/journal"
	ephemeralDir = strongRoute + "/ephemerals"
	lockDir      = strongRoute + "/locks"
	probePath    = strongRoute + "/probe"
)

// Each directory of a group has these znodes, and others that are named after their write.
const (
	firstValue  = "/a"     // always exists
	secondValue = "/b"     // always exists
	toggled     = "/flag"  // is created and deleted repeatedly
	quiet       = "/quiet" // never changes
	absent      = "/never" // never exists
)

func setupSteps(dir string) (steps []step) {
	for _, name := range []string{"", firstValue, secondValue, quiet} {
		steps = append(steps, step{jute.OpCreate, dir + name})
	}
	return steps
}

func pick[T any](rng *rand.Rand, items ...T) T { return items[rng.IntN(len(items))] }

func single(g *group, op jute.Opcode, znode string) *request {
	return &request{op: op, group: g, steps: []step{{op, znode}}}
}

// burst returns requests to send without waiting for responses. The caller holds the run's lock.
func (c *client) burst(size int) (requests []*request) {
	for range size {
		g := c.chooseGroup()
		dir := pick(c.rng, g.dirs...)
		writable := g.owner == nil || g == c.owned
		switch n := c.rng.IntN(100); {
		case n < 30 && writable:
			requests = append(requests, c.write(g, dir))
		case n < 38 && writable: // set a watch, fire it, and set it again
			znode := dir + secondValue
			requests = append(requests, c.watchedRead(g, jute.OpExists, znode), c.set(g, znode),
				c.watchedRead(g, jute.OpExists, znode))
		case n < 50:
			requests = append(requests, &request{op: jute.OpMultiRead, group: g, steps: []step{
				{jute.OpGetData, dir + firstValue}, {jute.OpGetChildren, dir},
				{jute.OpGetData, pick(c.rng, g.dirs...) + secondValue},
			}})
		case n < 52:
			requests = append(requests, single(g, jute.OpSync, dir))
		case n < 53:
			w := watch{dataWatch, dir + pick(c.rng, "", firstValue, toggled)}
			requests = append(requests,
				&request{op: jute.OpRemoveWatches, group: g, watches: []watch{w}})
		default:
			requests = append(requests, c.read(g, dir))
		}
	}
	return requests
}

// chooseGroup returns the shared group, the connection's own one, or one of the latest others.
func (c *client) chooseGroup() *group {
	groups := c.history.groups
	switch n := c.rng.IntN(4); {
	case n == 0 && c.owned != nil:
		return c.owned
	case n == 1 || n == 2 && c.scenario.eventual():
		return pick(c.rng, groups[max(0, len(groups)-3):]...)
	}
	return groups[0]
}

func (c *client) read(g *group, dir string) *request {
	op, znode := pick(c.rng, jute.OpGetData, jute.OpExists), dir+pick(c.rng,
		firstValue, firstValue, secondValue, secondValue, toggled, toggled, quiet, absent)
	if n := c.rng.IntN(10); n < 2 {
		op, znode = pick(c.rng, jute.OpGetChildren, jute.OpGetChildren2), dir
	} else if latest := c.latestName[dir]; n == 2 && latest != "" {
		znode = latest
	}
	// ZooKeeper before 3.9 keeps only one kind of watch per path and connection.
	if c.lasting == recursiveWatch && znode == dir ||
		c.lasting == persistentWatch && (znode == dir || znode == dir+firstValue) {
		if w := (watch{c.lasting, znode}); !c.watches[w] {
			return &request{op: jute.OpAddWatch, group: g, watches: []watch{w}}
		}
		return single(g, op, znode)
	}
	if c.rng.IntN(2) == 0 {
		return single(g, op, znode)
	}
	return c.watchedRead(g, op, znode)
}

// watchedRead returns a read that sets a one-shot watch. It usually omits a watch that is already
// set, because setting it again would hide its loss.
func (c *client) watchedRead(g *group, op jute.Opcode, znode string) *request {
	r, w := single(g, op, znode), watch{dataWatch, znode}
	if op == jute.OpGetChildren || op == jute.OpGetChildren2 {
		r, w.kind = single(g, jute.OpGetChildren2, znode), childWatch // its Stat dates the list
	}
	if !c.watches[w] || c.rng.IntN(4) == 0 {
		r.watches = []watch{w}
	}
	return r
}

func (c *client) set(g *group, znode string) *request {
	r := single(g, jute.OpSetData, znode)
	if g.owner == nil {
		r.op = jute.OpMulti
	}
	return r
}

// write returns a write that causes no event twice.
func (c *client) write(g *group, dir string) *request {
	r := c.set(g, dir+pick(c.rng, firstValue, secondValue))
	switch n := c.rng.IntN(10); {
	case n < 2:
		r.steps[0] = step{pick(c.rng, jute.OpCreate, jute.OpDelete), dir + toggled}
	case n < 4 && c.created[dir] != "":
		r.steps[0] = step{jute.OpDelete, c.created[dir]}
		delete(c.created, dir)
	case n < 4:
		r.id = c.nextID()
		r.steps[0] = step{jute.OpCreate, path.Join(dir, fmt.Sprint("n", r.id))}
		c.created[dir], c.latestName[dir] = r.steps[0].path, r.steps[0].path
	case n < 5 && g.owner == nil: // only the journal entry
		return &request{op: jute.OpCreate, group: g}
	case n < 8 && g.owner == nil:
		r.steps = []step{
			{jute.OpSetData, dir + firstValue},
			{jute.OpSetData, pick(c.rng, g.dirs...) + secondValue},
		}
	}
	if g.owner != nil {
		r.op = r.steps[0].op
	} else if r.steps[0].op != jute.OpSetData {
		r.steps = append(r.steps, step{jute.OpSetData, dir + firstValue})
	}
	return r
}
