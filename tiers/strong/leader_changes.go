package strong

import (
	"context"
	"sync"
	"sync/atomic"
)

// leadership tracks leader changes and whether this member has started a term as the leader.
type leadership struct {
	// notify is Raft's NotifyCh. Raft blocks when it is full, so a dedicated goroutine that never
	// calls Raft drains it.
	notify chan bool
	// gained holds Raft's latest leadership notification: true if this member became the leader,
	// false if it lost leadership. Its capacity is 1.
	gained chan bool
	// startedTerm is the latest term in which this member, as the leader, committed and applied its
	// term-start entry. It is 0 if there is none.
	startedTerm atomic.Uint64

	mu sync.Mutex
	// changedCh is closed and replaced at every leader change. It is guarded by mu.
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

// drain receives Raft's leadership notifications so that Raft never blocks on them, and passes on
// only the latest. It runs until ctx is canceled.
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

// epoch identifies a leader and its term. When the epoch changes, transactions forwarded to the
// previous leader may have been lost.
type epoch struct {
	leader string
	term   uint64
}

// hasNewLeaderSince reports whether e has a known leader, and a different leader or term than old.
func (e epoch) hasNewLeaderSince(old epoch) bool { return e.leader != "" && e != old }
