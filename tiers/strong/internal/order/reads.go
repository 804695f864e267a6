package order

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Read is a linearizable or local read that must run at a specific point between this member's
// transactions. Several goroutines may find it ready, but exactly one claims it and must then
// complete it.
type Read struct {
	Query    tiers.Query
	Pending  tiers.Pending
	After    uint64 // transaction that must be applied first; the caller sets it from PlaceOf
	QueuedAt time.Time
	// Evaluate, if not nil, is called instead of executing Query. It must only read the tree.
	Evaluate func()
	// Start, if not nil, is called before executing Query. An error means that the caller has
	// canceled the read, which must then be skipped.
	Start func() error

	// Shown means that the member has no quorum and serves the read from possibly stale local
	// state, without a ReadIndex round. The result reports its staleness. Outbox.mu guards Shown
	// until a goroutine claims the read to run it.
	Shown bool

	before uint64 // the read must not see transactions with higher numbers
	taken  bool   // the read has been claimed; guarded by Outbox.mu
}

// PlaceOf returns the number of the transaction that a new read must wait for so that it runs after
// the request p, or 0 if it need not wait. If p is nil or complete, that is the last pending
// transaction of the session, if one is given. The boolean is true if p, or another request of the
// session, is a pending linearizable read, which the new read must not overtake.
func (o *Outbox) PlaceOf(p *tiers.Pending, session tiers.SessionID) (number uint64, read bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if number, read, found := o.find(p); found || session == 0 {
		return number, read
	}
	read = o.hasLinearRead(session)
	n := o.last[session]
	if n == 0 || o.txns[n-o.txns[0].number].Pending.Answered() { // failed with an unknown outcome
		return 0, read
	}
	return n, read
}

// readCounts counts the reads in Outbox.linear by a hash of their session. It spares most sessions
// a search, at less cost to linearizable reads than a map.
type readCounts [1 << 12]int32

func (c *readCounts) of(session tiers.SessionID) *int32 { return &c[uint64(session)%uint64(len(c))] }

// hasLinearRead reports whether a linearizable read of the session is waiting. The caller must hold
// o.mu.
func (o *Outbox) hasLinearRead(session tiers.SessionID) bool {
	if session == 0 || *o.linearCounts.of(session) == 0 {
		return false
	}
	for _, f := range slices.Backward(o.linear) {
		if f.Query.Session == session && !f.taken {
			return true
		}
	}
	return false
}

// Reached reports whether a local read can run immediately, because neither the preceding request p
// nor a transaction or linearizable read of its session is still pending. If p is not nil, the
// result is conservatively false while any transaction is pending. After Close, it returns the
// error that was passed to Close.
func (o *Outbox) Reached(p *tiers.Pending, session tiers.SessionID) (bool, error) {
	if p != nil && !p.Answered() {
		return false, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed == nil && o.hasLinearRead(session) {
		return false, nil
	}
	// Even if the preceding request p has completed, it may only have timed out with an unknown
	// outcome, and its transaction may still be applied. The read must then wait.
	return o.closed != nil || len(o.txns) == 0 ||
		p == nil && (session == 0 || o.last[session] == 0), o.closed
}

// These are the kinds of requests in the outbox. The Number of a [tiers.Place] encodes a
// transaction number together with one of these kinds.
const (
	placeTxn   = iota // the transaction itself
	placeLocal        // a local read that waits for the transaction
	placeRound        // a linearizable read that also waits for a ReadIndex round
	placeKinds        // number of kinds
)

func (o *Outbox) placeAt(number, kind uint64) tiers.Place {
	return tiers.Place{Order: o, Number: number*placeKinds + kind}
}

// find returns the transaction number that a read must wait for to run after the request p, and
// whether p is a linearizable read. The last result is false if p is not pending in the outbox. The
// caller must hold o.mu.
func (o *Outbox) find(p *tiers.Pending) (number uint64, read, found bool) {
	if p == nil {
		return 0, false, false
	}
	if p = resolve(p); p == nil {
		return 0, false, false
	}
	at := p.Place()
	if at.Order != o {
		return 0, false, false
	}
	number, kind := at.Number/placeKinds, at.Number%placeKinds
	switch {
	case kind != placeTxn && p.Answered():
		return 0, false, false
	case kind == placeRound:
		return number, true, true
	case len(o.txns) == 0 || number < o.txns[0].number,
		o.txns[number-o.txns[0].number].Txn.Request == tree.Withdrawn:
		return 0, false, false
	}
	return number, false, true
}

// FollowLocal queues a local read to run after transaction f.After. If that transaction is already
// applied, it queues nothing, and the caller must run the read itself.
func (o *Outbox) FollowLocal(f *Read) (waits bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed != nil {
		return false, o.closed
	}
	if f.After <= o.answered {
		return false, nil
	}
	f.Pending.SetPlace(o.placeAt(f.After, placeLocal))
	o.readsAfter[f.After] = append(o.readsAfter[f.After], f)
	return true, nil
}

// FollowLinear queues a linearizable read. It is ordered after transaction f.After and before all
// transactions that are added later.
func (o *Outbox) FollowLinear(f *Read) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed != nil {
		return o.closed
	}
	f.Pending.SetPlace(o.placeAt(f.After, placeRound))
	f.before = o.next - 1
	o.linear = append(o.linear, f)
	*o.linearCounts.of(f.Query.Session)++
	return nil
}

// Take removes a waiting linearizable read from the outbox, and the caller must then run or fail
// it. It returns false if another goroutine has already taken the read.
func (o *Outbox) Take(f *Read) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.claim(f)
}

// TakeDue claims the reads in fs whose preceding transaction has been applied, and appends them to
// a slice for the caller to run. It skips reads that another goroutine has claimed. The remaining
// reads keep waiting, and Outbox.Answer returns them once their transaction is applied.
func (o *Outbox) TakeDue(due, fs []*Read) []*Read {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range fs {
		switch {
		case f.taken:
		case f.After > o.answered:
			o.readsAfter[f.After] = append(o.readsAfter[f.After], f)
		default:
			f.taken = true
			due = append(due, f)
		}
	}
	o.dropTaken()
	return due
}

// TakeUnlessShown is like Take but leaves a read that is being served without a quorum, in
// read-only mode, and so no longer waits for a ReadIndex round.
func (o *Outbox) TakeUnlessShown(f *Read) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !f.Shown && o.claim(f)
}

// claim gives the caller the exclusive right to run or fail the read f. It returns false if another
// goroutine has claimed it first. The caller must hold o.mu.
func (o *Outbox) claim(f *Read) bool {
	if f.taken {
		return false
	}
	f.taken = true
	o.dropTaken()
	return true
}

// dropTaken removes the reads that are no longer waiting from the front of the queue of
// linearizable reads. The caller must hold o.mu.
func (o *Outbox) dropTaken() {
	i := 0
	for i < len(o.linear) && o.linear[i].taken {
		*o.linearCounts.of(o.linear[i].Query.Session)--
		o.linear[i] = nil
		i++
	}
	o.linear = o.linear[i:]
}

// Locals returns the waiting linearizable reads that have Query.Local set and so may be served in
// read-only mode.
func (o *Outbox) Locals() (fs []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.linear {
		if f.Query.Local && !f.taken && !f.Shown {
			fs = append(fs, f)
		}
	}
	return fs
}

// Show marks a waiting linearizable read to be served from possibly stale local state, because the
// member has lost its quorum. It does nothing if the read has already been taken.
func (o *Outbox) Show(f *Read) {
	o.mu.Lock()
	f.Shown = f.Shown || !f.taken
	o.mu.Unlock()
}

// PlacedBefore takes the linearizable reads that arrived before transaction n was submitted, for
// the caller to run just before it applies n. These reads need no ReadIndex round: n was proposed
// after they arrived, so every write acknowledged before them precedes n in the log.
func (o *Outbox) PlacedBefore(n uint64) []*Read {
	o.mu.Lock()
	defer o.mu.Unlock()
	var due []*Read
	for _, f := range o.linear {
		if f.before >= n {
			break
		}
		if !f.taken {
			f.taken = true
			due = append(due, f)
		}
	}
	o.dropTaken()
	return due
}

// release takes the reads that are waiting for transaction n and appends them to the given slice,
// for the caller to run. The caller must hold o.mu.
func (o *Outbox) release(to []*Read, n uint64) []*Read {
	for _, f := range o.readsAfter[n] {
		if !f.taken {
			f.taken = true
			to = append(to, f)
		}
	}
	delete(o.readsAfter, n)
	return to
}

// Deferred is a request that was delayed before it reached the outbox, for example by overload. It
// is stored in the request's [tiers.Place], so that a later read can be ordered after it.
type Deferred interface {
	// Entered returns the handle for the request's result once the request has entered the outbox,
	// or nil while it is still delayed.
	Entered() *tiers.Pending
}

// resolve maps the handle p of a request that may have been delayed by overload to the handle that
// it got on entering the outbox. It returns nil if the request is still delayed.
func resolve(p *tiers.Pending) *tiers.Pending {
	for p != nil {
		d, ok := p.Place().Order.(Deferred)
		if !ok {
			break
		}
		p = d.Entered()
	}
	return p
}

// RunLength returns how many consecutive transactions, starting at the given number, can be applied
// without a waiting read having to run between them. The result is between 1 and the given limit.
// Reads that arrive later cannot be ordered before any of them, because all were submitted earlier.
func (o *Outbox) RunLength(first uint64, limit int) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := first + uint64(limit) - 1
	for _, f := range o.linear {
		if !f.taken {
			last = min(last, max(first, f.before))
			break
		}
	}
	for n := first; n < last && len(o.readsAfter) > 0; n++ {
		if o.readsAfter[n] != nil {
			last = n
		}
	}
	return int(last-first) + 1
}
