package lockholders

import (
	"sync"

	"github.com/strata-coord/strata/internal/testkit/history"
)

// Grant describes one acquisition of a lock.
type Grant struct {
	Lock             string
	Token            int64
	Shared           bool // a read lock
	Weight, Capacity int  // zero unless the lock is a semaphore
}

// Ledger records when clients act as holders. It is safe for concurrent use.
//
// A holder stops at an event, such as the cancellation of its context, but its goroutine may run
// only after the next holder's. Before it records a grant, the Ledger therefore asks the lock's
// other holders whether they are still active.
type Ledger struct {
	history *history.Recorder

	mu   sync.Mutex
	open map[*holding][]func() // the functions that end each holding in the history; guarded by mu
}

// holding is a client's use of a grant.
type holding struct {
	Grant
	client string
	active func() bool // whether the client acts as the holder now; must not block
}

// NewLedger returns an empty Ledger.
func NewLedger() *Ledger {
	return &Ledger{history: history.New(), open: make(map[*holding][]func())}
}

// Note records an event, such as a fault, for the report of a violation.
func (l *Ledger) Note(format string, args ...any) { l.history.Note(format, args...) }

// Check returns an error if holders have conflicted, or fencing tokens have not increased.
func (l *Ledger) Check() error { return l.history.Check(history.Options{}) }

// begin records that a client acts as a holder from now on.
func (l *Ledger) begin(h *holding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.beginLocked(h, h.client)
}

// resume records that the holder of an exclusive lock is active again after a disconnection. If the
// lock was granted to another client meanwhile, Check reports that h's token was reused.
func (l *Ledger) resume(h *holding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[h] == nil {
		l.beginLocked(h, h.client+" (resumed after it had lost the lock)")
	}
}

func (l *Ledger) beginLocked(h *holding, client string) {
	for other := range l.open {
		if other.Lock == h.Lock && !other.active() {
			l.endLocked(other)
		}
	}
	if h.Capacity == 0 {
		l.open[h] = []func(){l.record(h.Lock, client, h.Token, h.Shared)}
		return
	}
	// Tokens are ordered only around exclusive grants, so a semaphore is also recorded as a
	// read-write lock whose writers hold all permits.
	l.open[h] = []func(){
		l.history.GrantPart(h.Lock, client, h.Token, h.Weight, h.Capacity),
		l.record(h.Lock+" as a read-write lock", client, h.Token, h.Weight < h.Capacity),
	}
}

func (l *Ledger) record(lock, client string, token int64, shared bool) (end func()) {
	if shared {
		return l.history.GrantShared(lock, client, token)
	}
	return l.history.Grant(lock, client, token)
}

// end records that a client has permanently stopped acting as a holder.
func (l *Ledger) end(h *holding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLocked(h)
}

func (l *Ledger) endLocked(h *holding) {
	for _, end := range l.open[h] {
		end()
	}
	delete(l.open, h)
}
