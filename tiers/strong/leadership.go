package strong

import (
	"context"
	"sync"
	"sync/atomic"
)

// leadership is what this member knows of the leader.
type leadership struct {
	// notify is raft's NotifyCh. Raft blocks on it: one goroutine drains it, and never calls raft.
	notify chan bool
	// gained has the latest word of notify; capacity 1.
	gained chan bool
	// startedTerm is the term whose term-start this member, as its leader, has committed and
	// applied; 0 for none.
	startedTerm atomic.Uint64

	mu sync.Mutex
	// moved is closed, and replaced, whenever a leader is gained or lost. Guarded by mu.
	changedCh chan struct{}
}

func newLeadership() *leadership {
	return &leadership{
		notify: make(chan bool, 16), gained: make(chan bool, 1), changedCh: make(chan struct{}),
	}
}

func (l *leadership) started(term uint64) { l.startedTerm.Store(term) }

// changed returns a channel that is closed at the next change of leader.
func (l *leadership) changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changedCh
}

func (l *leadership) broadcast() {
	l.mu.Lock()
	close(l.changedCh)
	l.changedCh = make(chan struct{})
	l.mu.Unlock()
}

// drain passes on the last value of notify, until ctx ends.
func (l *leadership) drain(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case is := <-l.notify:
			select {
			case <-l.gained:
			default:
			}
			l.gained <- is
		}
	}
}

// epoch identifies a leadership. When it changes, what was sent may be lost.
type epoch struct {
	leader string
	term   uint64
}
