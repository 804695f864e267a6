package schedules

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/agent/mirror"
	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// cacheNode is a relay or an agent. Only Feed may be called outside the schedule goroutine.
type cacheNode struct {
	w    *simulation
	name string
	up   *uplink
	// keeps lists the indexes of the cached prefixes, in the order in which caching starts.
	keeps []int
	dir   string // disk cache directory, if any
	old   string // backup of dir, if any

	disk         *disk.Disk
	source       *source          // reset on each start
	caches       []*cacheProgress // reset on each start
	eventChecker *eventChecker
	oneShot      *oneShot

	mu     sync.Mutex
	mirror *mirror.Mirror // nil while stopped; guarded by mu
}

// source adapts an uplink to the methods of mirror.Upstream that a Mirror without a Tier calls.
type source struct {
	mirror.Upstream // nil

	up   *uplink
	seen atomic.Int64 // the highest zxid that the node's clients have seen
}

func (s *source) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return s.up.Feed(q) }

func (s *source) Contract(string) tiers.Contract {
	return tiers.Contract{ReplicatedZxids: !s.up.w.gossip}
}

func (s *source) Whereabouts() (cluster string, members []string) {
	if s.up.hasConnected() {
		cluster = "one"
	}
	return cluster, []string{"m:1"}
}

func (s *source) Zxid() tiers.Zxid                     { return tiers.Zxid(s.seen.Load()) }
func (s *source) Cut() bool                            { return s.up.isDisconnected() }
func (*source) Connectivity() agentclient.Connectivity { return agentclient.Online }
func (*source) Alone() bool                            { return false }
func (*source) ReplicaUnavailable() bool               { return false }
func (*source) Prefixes() []string                     { return nil }
func (*source) OrderedPaths() []string                 { return nil }
func (*source) Quarantines() uint32                    { return 0 }
func (*source) Correct(tiers.Event)                    {}

// cacheProgress tracks the states that one cache has exposed.
type cacheProgress struct {
	copy   *mirror.Copy
	prefix int
	last   []int // index of the latest state per write log
}

// Feed implements [tiers.Feeder].
func (p *cacheNode) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	p.mu.Lock()
	m := p.mirror
	p.mu.Unlock()
	if m == nil {
		return nil, errLost
	}
	return m.Feed(q)
}

func (p *cacheNode) pause(limit time.Duration) time.Duration {
	return time.Duration(randForNow(p.up.seed).Int64N(int64(limit)))
}

// start starts the mirror, from its disk cache if it has one.
func (p *cacheNode) start() {
	if p.dir != "" {
		var err error
		p.disk, err = disk.Open(disk.Config{
			Dir: p.dir, Who: func() string { return "web" }, Members: []string{"m:1"},
			Logger: p.w.log,
		})
		if err != nil {
			p.w.failf("%s failed to open its disk: %v", p.name, err)
			return
		}
	}
	p.source = &source{up: p.up}
	m := mirror.New(p.source, mirror.Options{Disk: p.disk, Jitter: p.pause, Logger: p.w.log})
	p.caches = nil
	for _, i := range p.keeps {
		p.caches = append(p.caches, &cacheProgress{
			copy: m.Keep(prefixes[i]), prefix: i, last: make([]int, len(p.w.model.logs)),
		})
	}
	p.eventChecker, p.oneShot = nil, nil
	p.mu.Lock()
	p.mirror = m
	p.mu.Unlock()
}

// stop shuts the mirror down gracefully.
func (p *cacheNode) stop() {
	p.mu.Lock()
	m := p.mirror
	p.mirror = nil
	p.mu.Unlock()
	if m == nil {
		return
	}
	m.Close()
	if err := p.disk.Close(); err != nil {
		p.w.failf("%s failed to close its disk: %v", p.name, err)
	}
	p.disk = nil
}

// backUpDisk copies the disk cache for a later restoreDisk.
func (p *cacheNode) backUpDisk() {
	old := p.dir + ".old"
	err := errors.Join(os.RemoveAll(old), os.CopyFS(old, os.DirFS(p.dir)))
	if p.old = old; err != nil {
		p.w.failf("%s: %v", p.name, err)
	}
}

// restoreDisk reverts the disk cache to the backup, as if later writes had been lost.
func (p *cacheNode) restoreDisk() {
	err := errors.Join(os.RemoveAll(p.dir), os.Rename(p.old, p.dir))
	if p.old = ""; err != nil {
		p.w.failf("%s: %v", p.name, err)
	}
}

// wipe deletes the disk cache.
func (p *cacheNode) wipe() {
	if err := os.RemoveAll(filepath.Join(p.dir, disk.Folder)); err != nil {
		p.w.failf("%s: %v", p.name, err)
	}
}

// checkAll verifies the node's caches and events against the model.
func (p *cacheNode) checkAll() {
	if p.mirror == nil {
		return
	}
	for _, x := range p.caches {
		p.check(x)
	}
	p.checkEvents()
}

// check verifies that a cache matches a committed state, no earlier than the previous one, and that
// its staleness and zxid are accurate.
func (p *cacheNode) check(x *cacheProgress) {
	prefix := prefixes[x.prefix]
	v, ok, err := p.mirror.Read(&tiers.Query{Path: prefix})
	if !ok || !x.copy.Wait(canceledCtx) { // another cache may have served the read
		return
	}
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		p.w.failf("%s: %v", p.name, err)
		return
	}
	t := p.w.model
	sums := make([]uint64, len(t.logs))
	walk(x.copy, prefix, func(z *tiers.Change) { sums[t.logOf(z.Path)] += hashZnode(z) })
	fresh := time.Now().Add(-v.Staleness)
	for i := range sums {
		states := t.logs[i].states
		same := func(n int) bool { return states[n].sums[x.prefix] == sums[i] }
		n := x.last[i]
		for n < len(states) && !same(n) {
			n++
		}
		if n == len(states) {
			p.reportMismatch(x, i, sums[i])
			return
		}
		x.last[i] = n
		p.w.note(uint64(n))
		// Several states can be empty and have equal sums. Use the last of them.
		for n = len(states) - 1; !same(n); n-- {
		}
		if n++; n == len(states) {
			continue
		}
		if next := &states[n]; next.at.Before(fresh) {
			p.w.failf("staleness understated: %s reports %s as %v old, but lacks %v, which is %v old",
				p.name, prefix, v.Staleness, next.zxid, time.Since(next.at))
		} else if !p.w.gossip && next.zxid <= v.Zxid {
			p.w.failf("zxid overstated: %s reports %s at %v, but lacks %v",
				p.name, prefix, v.Zxid, next.zxid)
		}
	}
}

// reportMismatch reports a cache whose checksum matches neither its previous state nor a later one.
func (p *cacheNode) reportMismatch(x *cacheProgress, log int, sum uint64) {
	states, has := p.w.model.logs[log].states, make(map[string]tiers.Change)
	walk(x.copy, prefixes[x.prefix], func(z *tiers.Change) { has[z.Path] = *z })
	for n := x.last[log] - 1; n >= 0; n-- {
		if states[n].sums[x.prefix] == sum {
			p.w.failf("regression: %s has state %d of %s after %d:%s", p.name, n,
				prefixes[x.prefix], x.last[log], formatZnodes(has))
			return
		}
	}
	p.w.failf("uncommitted state: %s has%s; the model has%v", p.name, formatZnodes(has), p.w.model)
}

// walk calls f for path and its descendants in one consistent view of c.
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

// current reports whether all caches of p are fresh and at the latest state.
func (p *cacheNode) current() bool {
	for _, x := range p.caches {
		age, known := x.copy.Fresh()
		if !known || age > 2*time.Second {
			return false
		}
		for i, n := range x.last {
			states := p.w.model.logs[i].states
			if states[n].sums[x.prefix] != states[len(states)-1].sums[x.prefix] {
				return false
			}
		}
	}
	return true
}
