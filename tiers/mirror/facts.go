package mirror

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// patience is how long the answer to a txn waits for its events.
	patience = time.Second
	// readPatience is how long that of a read does: it must not come before them. The copy may have
	// to find another member meanwhile.
	readPatience = 10 * time.Second
)

// fact is something that this program was told of the tree. Until a copy shows it, the copy answers
// no reads.
type fact struct {
	known time.Time
	shown func(c *Copy) bool // called with Copy.mu held
	tell  func()             // called once, when it is shown or patience is over; nil: nobody waits
	late  func()             // called in its place when readPatience is over; nil: patience counts
	timer *time.Timer        // nil with tell
	last  bool               // all facts before it have to be shown first

	// Guarded by Copy.mu:
	behind *fact // the latest fact before it, if that has to be shown first
	done   bool
}

// expect makes c wait for a fact, if it does not show it yet.
func (c *Copy) expect(f *fact) {
	c.mu.Lock()
	tell := f.tell
	if n := len(c.facts); f.last && n > 0 {
		f.behind = c.facts[n-1]
	}
	switch {
	case c.ctx.Err() != nil, c.state > 0 && c.holds(f):
	case c.state == 0: // nobody can watch it yet
		f.tell = nil
		c.facts = append(c.facts, f)
	default:
		if tell = nil; f.tell != nil {
			wait := patience
			if f.late != nil {
				wait = readPatience
			}
			f.timer = time.AfterFunc(wait, func() { c.give(f) })
		}
		c.facts = append(c.facts, f)
	}
	c.mu.Unlock()
	if tell != nil {
		tell()
	}
}

// catchUp returns when c shows all that this program was told, or patience is over: a watch that
// begins now would hear of it else. It returns false if ctx has ended before.
func (c *Copy) catchUp(ctx context.Context) bool {
	c.mu.RLock()
	waits := len(c.facts) > 0
	c.mu.RUnlock()
	if !waits {
		return true
	}
	done := make(chan struct{})
	c.expect(&fact{
		known: time.Now(), shown: func(*Copy) bool { return true }, last: true,
		tell: func() { close(done) },
	})
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// holds tells whether c shows a fact. Callers hold mu.
func (c *Copy) holds(f *fact) bool {
	if f.behind != nil && f.behind.done {
		f.behind = nil
	}
	return c.fresh.After(f.known.Add(c.m.clock.Slept())) || f.behind == nil && f.shown(c)
}

// give ends the patience with a fact that is not shown. Reads go on to wait for it.
func (c *Copy) give(f *fact) {
	c.mu.Lock()
	tell := f.tell
	if tell != nil && f.late != nil {
		tell = f.late
	}
	f.tell = nil
	c.mu.Unlock()
	if tell != nil {
		tell()
	}
}

// settle takes the facts that are shown, and returns whom to tell. Callers hold mu.
func (c *Copy) settle(all bool) (tell []func()) {
	c.facts = slices.DeleteFunc(c.facts, func(f *fact) bool {
		if !all && !c.holds(f) {
			return false
		}
		f.done = true
		if f.tell != nil {
			f.timer.Stop()
			tell = append(tell, f.tell)
			f.tell = nil
		}
		return true
	})
	return tell
}

// release ends what waits for the copy, and who is fed from it: the copy has ended.
func (c *Copy) release() {
	c.mu.Lock()
	tell, feeder := c.settle(true), c.feeder
	c.feeder = nil
	c.resolveStaleRead(c.m.ctx.Err() == nil)
	c.mu.Unlock()
	if feeder != nil {
		feeder.Close()
	}
	for _, f := range tell {
		f()
	}
}

// wrote is what the answer to a txn tells of the tree.
func wrote(txn *tiers.Txn, r *tiers.Receipt, err error) func(*Copy) bool {
	return func(c *Copy) bool {
		if c.replicated && r.Zxid > 0 && c.zxid >= r.Zxid {
			return true
		}
		for i := range txn.Ops {
			if i >= len(r.Results) || !tiers.AtOrBelow(txn.Ops[i].Path, c.path) {
				continue
			}
			op, result := &txn.Ops[i], &r.Results[i]
			switch {
			case err == nil && !c.did(op, result),
				errors.Is(result.Err, tiers.ErrNodeExists) && c.nodes[op.Path] == nil,
				errors.Is(result.Err, tiers.ErrNoNode) && c.nodes[op.Path] != nil,
				errors.Is(result.Err, tiers.ErrBadVersion) && c.agrees(op):
				return false
			}
		}
		return true
	}
}

// agrees tells whether c has the znode of an op in the version that the op is for. Callers hold mu.
func (c *Copy) agrees(op *tiers.Op) bool {
	n := c.nodes[op.Path]
	if n == nil || op.Kind == tiers.OpSetACL {
		return n != nil && n.Stat.Aversion == op.Version
	}
	return n.Stat.Version == op.Version
}

// did tells whether c shows an op, by what its result tells of the znode. Callers hold mu.
func (c *Copy) did(op *tiers.Op, r *tiers.Result) bool {
	switch op.Kind {
	case tiers.OpDelete:
		return c.nodes[op.Path] == nil
	case tiers.OpCreate:
		return c.has(r.Path, &r.Stat)
	case tiers.OpSetData, tiers.OpSetACL:
		return c.has(op.Path, &r.Stat)
	}
	return true
}

// has tells whether c has a znode in that state or a later one. Callers hold mu.
func (c *Copy) has(path string, s *tiers.Stat) bool {
	n := c.nodes[path]
	if n == nil {
		return false
	}
	is := &n.Stat
	return is.Czxid > s.Czxid || is.Czxid == s.Czxid && is.Mzxid >= s.Mzxid &&
		is.Aversion >= s.Aversion && is.Pzxid >= s.Pzxid
}

// read is what a read of the tree itself has shown of path.
func read(path string, v *tiers.View, err error) func(*Copy) bool {
	stat := v.Stat
	return func(c *Copy) bool {
		if err != nil {
			return c.nodes[path] == nil
		}
		return c.has(path, &stat)
	}
}

// ended is what the end of a session tells.
func ended(id tiers.SessionID) func(*Copy) bool {
	return func(c *Copy) bool { return c.owners[id] == 0 }
}

// expect has all copies expect a fact, and calls done when each shows it, or patience is over. It
// returns at once.
func expect(copies []*Copy, shown func(*Copy) bool, last bool, done func()) {
	var left atomic.Int64
	left.Store(int64(len(copies)))
	now := time.Now()
	for _, c := range copies {
		c.expect(&fact{known: now, shown: shown, last: last, tell: func() {
			if left.Add(-1) == 0 {
				done()
			}
		}})
	}
	if len(copies) == 0 {
		done()
	}
}
