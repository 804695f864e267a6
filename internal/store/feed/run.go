package feed

import (
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

// run publishes changes as they are committed, and periodically confirms the position to idle
// readers. It exits once no stream is left.
func (f *Feeder) run() {
	tick := align.NewTicker(tickInterval)
	defer tick.Stop()
	for {
		var pause time.Duration
		select {
		case <-f.ctx.Done():
			return
		case <-f.wake:
			pause = f.step()
		case <-tick.C:
			if !f.tick() {
				return
			}
		}
		select {
		case <-time.After(pause):
		case <-f.ctx.Done():
		}
	}
}

// step publishes the tree's latest changes to all readers, and returns how long to pause before
// doing so again.
func (f *Feeder) step() (pause time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	requests := f.requests.take() // first, so that each report is newer than its request
	readers := f.advance(nil) + len(requests)
	for r := range requests {
		r.reportDue.Store(true)
		r.interrupt.Set()
	}
	return min(stepPause+time.Duration(readers)*wakePause, maxPause)
}

// tick tells all readers that they are still up to date, and stops tracking subtrees that have had
// no readers for too long. It returns false if no subtree is left.
func (f *Feeder) tick() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(nil)
	for _, s := range f.streams {
		if s.readers > 0 {
			s.idle = 0
		} else {
			s.idle++
			if s.idle > idleTicks {
				f.drop(s, errClosed)
				continue
			}
		}
		if s.image != nil && time.Since(s.image.created) > 2*imageAge {
			s.image = nil
		}
		// A recent update replaces the empty one, unless ACLs may have hidden it from a reader.
		due := time.Since(s.publishedAt) > tickSuppression || len(s.restricted) > 0
		if s.built && s.readers > 0 && due {
			s.publish(f.at, f.end)
		}
	}
	if len(f.streams) > 0 || f.closed {
		return true
	}
	f.running = false
	f.tree.View(func(m Moment) { m.History().wake = nil })
	return false
}

// siblings holds the children of one znode that build has yet to visit.
type siblings struct {
	parent string
	names  []string
}

// build loads the checksums of a new stream's subtree in chunks, without blocking the tree in
// between. Concurrent changes are applied by advance, as for any other stream.
func (f *Feeder) build(s *stream) {
	todo := []siblings{{names: []string{strings.TrimPrefix(s.path, "/")}}}
	found := make([]tiers.Change, 0, chunkZnodes)
	for len(todo) > 0 {
		f.mu.Lock()
		if s.endErr() != nil {
			f.mu.Unlock()
			return
		}
		f.tree.View(func(m Moment) { found, todo = visit(m, found[:0], todo) })
		for i := range found {
			c := &found[i]
			is := znodeSum{c.Sum(), f.classes.intern(c.ACL)}
			s.set(&f.classes, c.Path, s.znodes[c.Path], is)
		}
		f.mu.Unlock()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(nil)
	if s.endErr() == nil {
		s.built, s.changedAt = true, f.end.progress
		close(s.ready)
	}
}

// visit reads up to chunkZnodes znodes from the traversal stack todo and pushes their children onto
// it.
func visit(m Moment, found []tiers.Change, todo []siblings) ([]tiers.Change, []siblings) {
	for range chunkZnodes {
		if len(todo) == 0 {
			break
		}
		last := &todo[len(todo)-1]
		path := last.parent + "/" + last.names[len(last.names)-1]
		if last.names = last.names[:len(last.names)-1]; len(last.names) == 0 {
			todo = todo[:len(todo)-1]
		}
		c := tiers.Change{Path: path}
		if !m.Read(&c) {
			continue
		}
		found = append(found, c)
		if c.Stat.NumChildren == 0 {
			continue
		}
		if names := slices.Collect(m.Children(path)); len(names) > 0 {
			todo = append(todo, siblings{strings.TrimSuffix(path, "/"), names})
		}
	}
	return found, todo
}
