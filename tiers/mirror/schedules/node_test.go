package schedules

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/feed"
	"github.com/strata-coord/strata/tiers/mirror"
	"github.com/strata-coord/strata/tiers/mirror/disk"
)

// place is a relay or an agent. But for Feed, its methods are for the goroutine of the schedule.
type place struct {
	w    *world
	name string
	up   *line
	// keeps are the indexes of prefixes, in the order in which their copies begin.
	keeps []int
	dir   string // of its disk; empty: it has none
	old   string // has what the disk had some time ago; empty: nothing

	disk  *disk.Disk
	shows []*shown // of the present start
	ear   *ear
	once  *once

	mu     sync.Mutex
	mirror *mirror.Mirror // nil: it is down. Guarded by mu
}

// shown is what one copy of a place has shown.
type shown struct {
	copy   *mirror.Copy
	prefix int
	last   []int // by strand: the latest state
}

// Feed implements [tiers.Feeder].
func (p *place) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	p.mu.Lock()
	m := p.mirror
	p.mu.Unlock()
	if m == nil {
		return nil, errLost
	}
	return m.Feed(q)
}

func (p *place) pause(most time.Duration) time.Duration {
	return time.Duration(chance(p.up.seed).Int64N(int64(most)))
}

// start begins with what the disk has, if there is one.
func (p *place) start() {
	cfg := mirror.Config{
		Source: p.up, Pause: p.pause, Cut: p.up.isCut, Logger: p.w.log,
		Replicated: func(string) bool { return !p.w.gossip },
	}
	if p.dir != "" {
		var err error
		p.disk, err = disk.Open(disk.Config{
			Dir: p.dir, Who: func() string { return "web" }, Members: []string{"m:1"},
			Logger: p.w.log,
		})
		if err != nil {
			p.w.complain("%s has no disk: %v", p.name, err)
			return
		}
		cfg.Disk, cfg.Home = p.disk, func() (c disk.Cluster) {
			if p.up.hasMet() {
				c.Name = "one"
			}
			c.Who, c.Members = "web", []string{"m:1"}
			return c
		}
	}
	m := mirror.New(cfg)
	p.shows = nil
	for _, i := range p.keeps {
		p.shows = append(p.shows, &shown{
			copy: m.Keep(prefixes[i]), prefix: i, last: make([]int, len(p.w.truth.strands)),
		})
	}
	p.ear, p.once = nil, nil
	p.mu.Lock()
	p.mirror = m
	p.mu.Unlock()
}

// stop ends it, as a planned stop does.
func (p *place) stop() {
	p.mu.Lock()
	m := p.mirror
	p.mirror = nil
	p.mu.Unlock()
	if m == nil {
		return
	}
	m.Close()
	if err := p.disk.Close(); err != nil {
		p.w.complain("%s does not let go of its disk: %v", p.name, err)
	}
	p.disk = nil
}

// remember notes what the disk has now, for a later start.
func (p *place) remember() {
	old := p.dir + ".old"
	err := errors.Join(os.RemoveAll(old), os.CopyFS(old, os.DirFS(p.dir)))
	if p.old = old; err != nil {
		p.w.complain("%s: %v", p.name, err)
	}
}

// age gives the next start the disk as it was at remember: what came later was never written.
func (p *place) age() {
	err := errors.Join(os.RemoveAll(p.dir), os.Rename(p.old, p.dir))
	if p.old = ""; err != nil {
		p.w.complain("%s: %v", p.name, err)
	}
}

// wipe takes away the disk's content.
func (p *place) wipe() {
	if err := os.RemoveAll(filepath.Join(p.dir, disk.Folder)); err != nil {
		p.w.complain("%s: %v", p.name, err)
	}
}

// look holds what the place shows now against the truth.
func (p *place) look() {
	if p.mirror == nil {
		return
	}
	for _, x := range p.shows {
		p.check(x)
	}
	p.listen()
}

// check holds what a copy shows against the truth.
func (p *place) check(x *shown) {
	prefix := prefixes[x.prefix]
	v, ok, err := p.mirror.Read(&tiers.Query{Path: prefix}, mirror.Need{})
	if !ok || !x.copy.Wait(ended) { // another copy may answer meanwhile
		return
	}
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		p.w.complain("%s: %v", p.name, err)
		return
	}
	t := p.w.truth
	sums := make([]uint64, len(t.strands))
	walk(x.copy, prefix, func(z *tiers.Change) { sums[t.strandOf(z.Path)] += mark(z) })
	fresh := time.Now().Add(-v.Staleness)
	for i := range sums {
		states := t.strands[i].states
		same := func(n int) bool { return states[n].sums[x.prefix] == sums[i] }
		n := x.last[i]
		for n < len(states) && !same(n) {
			n++
		}
		if n == len(states) {
			p.wrong(x, i, sums[i])
			return
		}
		x.last[i] = n
		p.w.note(uint64(n))
		// Of states without any znode there may be several: it is the last one.
		for n = len(states) - 1; !same(n); n-- {
		}
		if n++; n == len(states) {
			continue
		}
		if next := &states[n]; next.at.Before(fresh) {
			p.w.complain("an age understated: %s says that %s is %v old, and lacks %v, which is %v old", p.name, prefix, v.Staleness, next.zxid, time.Since(next.at))
		} else if !p.w.gossip && next.zxid <= v.Zxid {
			p.w.complain("a state that is not there: %s says that %s is at %v, and lacks %v",
				p.name, prefix, v.Zxid, next.zxid)
		}
	}
}

// wrong says what is wrong with a copy that shows a sum which is no later state of a strand.
func (p *place) wrong(x *shown, strand int, sum uint64) {
	states, has := p.w.truth.strands[strand].states, make(map[string]tiers.Change)
	walk(x.copy, prefixes[x.prefix], func(z *tiers.Change) { has[z.Path] = *z })
	for n := x.last[strand] - 1; n >= 0; n-- {
		if states[n].sums[x.prefix] == sum {
			p.w.complain("back in time: %s shows state %d of %s after %d:%s", p.name, n,
				prefixes[x.prefix], x.last[strand], list(has))
			return
		}
	}
	p.w.complain("no state at all: %s shows%s. There is%v", p.name, list(has), p.w.truth)
}

// walk calls f with all that a copy has at and below path, at one moment.
func walk(c *mirror.Copy, path string, f func(*tiers.Change)) {
	c.View(func(m feed.Moment) { visit(m, path, f) })
}

func visit(m feed.Moment, path string, f func(*tiers.Change)) {
	z := tiers.Change{Path: path}
	if !m.Read(&z) {
		return
	}
	f(&z)
	if z.Stat.NumChildren > 0 {
		for name := range m.Children(path) {
			visit(m, path+"/"+name, f)
		}
	}
}

// current tells whether the place shows the last state of all that it keeps, and knows it.
func (p *place) current() bool {
	for _, x := range p.shows {
		age, known := x.copy.Fresh()
		if !known || age > 2*time.Second {
			return false
		}
		for i, n := range x.last {
			states := p.w.truth.strands[i].states
			if states[n].sums[x.prefix] != states[len(states)-1].sums[x.prefix] {
				return false
			}
		}
	}
	return true
}
