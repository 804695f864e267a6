package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror/disk"
)

// kind says what the state of a copy is worth.
type kind uint8

const (
	live     kind = iota // its source has told it
	recalled             // it comes from the disk, and only counts while no source can be reached
	foreign              // it is another cluster's, and does not count
)

// home says whose state a copy has: of which cluster, and as whom it was read there.
type home struct{ cluster, who string }

// errMoved: the source is another cluster's than the copy.
var errMoved = errors.New("it is another cluster")

// belong finds out whose state a new feed tells. The copy begins anew if that is another cluster:
// sums compare in one cluster only. Error: errMoved.
func (c *Copy) belong() (home, error) {
	generation := c.m.generation.Load() // before Home, which changes first
	is, replicated := c.m.cfg.Home(), c.m.cfg.Replicated(c.path)
	c.turn.Lock()
	defer c.turn.Unlock()
	moved := is.Name != "" && c.home.cluster != "" && is.Name != c.home.cluster
	moved = moved || c.state > 0 && generation != c.generation
	if !moved && replicated == c.replicated && generation == c.generation {
		return home{is.Name, is.Who}, nil
	}
	c.endFeeds()
	c.mu.Lock()
	c.replicated, c.zxid, c.generation = replicated, 0, generation
	if moved {
		c.kind, c.home, c.from = foreign, home{}, nil
	}
	c.mu.Unlock()
	if moved {
		c.m.move(is.Name)
		return home{}, errMoved
	}
	return home{is.Name, is.Who}, nil
}

// reset invalidates every copy after the source has adopted a rebuilt cluster. A copy serves
// neither reads nor feeds until its next feed has replaced its contents.
func (m *Mirror) reset() {
	m.generation.Add(1)
	m.move(m.cfg.Home().Name)
}

// move forgets what was seen of another cluster.
func (m *Mirror) move(cluster string) {
	m.moving.Lock()
	defer m.moving.Unlock()
	if m.cluster == cluster {
		return
	}
	m.cluster = cluster
	m.shown.forget()
	if m.cfg.Moved != nil {
		m.cfg.Moved()
	}
}

// remember begins with what the disk has, to ask the source for what has changed since. It is no
// state yet: see recall.
func (c *Copy) remember() {
	defer close(c.begun)
	f := c.m.cfg.Disk.Load(c.path, c.room())
	if f == nil {
		return
	}
	c.turn.Lock()
	defer c.turn.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, z := range f.Znodes {
		n := newNode(z)
		c.sum += n.sum
		c.set(&step{nil, n})
	}
	c.replicated, c.whole = f.Replicated, f.Whole
	c.zxid, c.fresh = f.Zxid, c.m.clock.Now().Add(-f.Age)
	c.from, c.home = f.From, home{f.Cluster, f.Who}
}

// recall makes what the disk had the state of the copy, if no source can be reached, and no copy
// around it has told more.
func (c *Copy) recall() {
	if c.state > 0 || c.home.cluster == "" || !c.m.cfg.Cut() {
		return
	}
	generation := c.m.generation.Load()
	if now := c.m.cfg.Home().Name; now != c.home.cluster &&
		(now != "" || !c.m.cfg.Disk.Vouches(c.home.cluster)) {
		return
	}
	c.turn.Lock()
	defer c.turn.Unlock()
	c.m.firing.Lock()
	defer c.m.firing.Unlock()
	if _, before := c.share(nil); before != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state, c.kind, c.changed, c.generation = 1, recalled, time.Now(), generation
	close(c.ready)
}

// remembers waits until it is known whether the disk has a state of the copy.
func (c *Copy) remembers(ctx context.Context) bool {
	select {
	case <-c.begun:
	case <-ctx.Done():
		return false
	}
	c.turn.Lock()
	defer c.turn.Unlock()
	return c.home.cluster != ""
}

// counts tells whether the copy may answer reads. Callers hold mu.
func (c *Copy) counts() bool {
	return c.state > 0 && c.generation == c.m.generation.Load() &&
		(c.kind == live || c.kind == recalled && c.m.cfg.Cut())
}

// stored returns how far the copy has come, and all of it if the disk has another state. ok is
// false if it is not the state of that cluster. unsaved tells that the disk lacks it.
func (c *Copy) stored(at *disk.Cluster) (p disk.Point, all *disk.Copy, ok, unsaved bool) {
	c.turn.Lock()
	defer c.turn.Unlock()
	if c.state > 0 && c.kind == live && c.home.cluster == "" { // its member did not know it yet
		c.home = home{at.Name, at.Who}
	}
	if c.state == 0 || c.kind != live || c.home != (home{at.Name, at.Who}) {
		return p, nil, false, c.unsaved
	}
	p = disk.Point{
		Path: c.path, Sum: c.sum, From: c.from, Zxid: c.zxid, Age: c.m.clock.Now().Sub(c.fresh),
	}
	if c.unsaved {
		c.unsaved = false
		all = &disk.Copy{
			Cluster: at.Name, Who: at.Who, Replicated: c.replicated, Whole: c.whole, Point: p,
			Znodes: make([]*tiers.Change, 0, len(c.nodes)),
		}
		for _, n := range c.nodes {
			all.Znodes = append(all.Znodes, &n.Change)
		}
	}
	return p, all, true, false
}

// save has the disk take the copy again: it has failed to.
func (c *Copy) save() {
	c.turn.Lock()
	c.unsaved = true
	c.turn.Unlock()
}
