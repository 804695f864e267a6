package tree

import (
	"sync"
	"sync/atomic"
)

// PendingACLs holds the large ACLs that a member's transactions in flight will store, so that a
// pipelined transaction is charged for inheriting them. It is safe for concurrent use, and the zero
// value is empty.
type PendingACLs struct {
	paths atomic.Int64 // len(byPath), readable without mu

	mu     sync.Mutex // no other lock is acquired while it is held
	byPath map[string]pendingACL
}

type pendingACL struct {
	largest *plannedACL
	txns    int
}

// Add records the ACLs of a submitted transaction.
func (p *PendingACLs) Add(c ACLCost) {
	if c.large == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byPath == nil {
		p.byPath = make(map[string]pendingACL)
	}
	for path, a := range c.large {
		x := p.byPath[path]
		if x.txns == 0 || a.size > x.largest.size {
			x.largest = a
		}
		x.txns++
		p.byPath[path] = x
	}
	p.paths.Store(int64(len(p.byPath)))
}

// Remove undoes Add, after the transaction has been applied.
func (p *PendingACLs) Remove(c ACLCost) {
	if c.large == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for path := range c.large {
		if x := p.byPath[path]; x.txns > 1 {
			p.byPath[path] = pendingACL{x.largest, x.txns - 1}
		} else {
			delete(p.byPath, path)
		}
	}
	p.paths.Store(int64(len(p.byPath)))
	if len(p.byPath) == 0 {
		p.byPath = nil // a map does not shrink
	}
}

func (p *PendingACLs) empty() bool { return p.paths.Load() == 0 }

// get returns the largest pending ACL of path, or nil.
func (p *PendingACLs) get(path string) *plannedACL {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byPath[path].largest
}
