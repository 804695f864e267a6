package order

import (
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Read is a linearizable or local read that is ordered between this member's transactions. Exactly
// one goroutine claims a Read, and must then complete it.
type Read struct {
	Query    tiers.Query
	Pending  tiers.Pending
	After    uint64 // transaction that must be applied first; the caller sets it from PlaceOf
	QueuedAt time.Time
	// Evaluate, if not nil, is called instead of executing Query. It must only read the tree.
	Evaluate func()

	// Shown means that the read is served in read-only mode, without a ReadIndex round, and reports
	// its staleness. It is guarded by Outbox.mu until the read is claimed.
	Shown bool

	before uint64 // the read must not see transactions with higher numbers
	taken  bool   // the read has been claimed; guarded by Outbox.mu
}

// PlaceOf returns the number of the transaction that a new read must wait for in order to follow
// the request p, or 0 if it need not wait. read is true if p is itself a pending linearizable read,
// which the new read must not overtake. If p is nil or has already completed, the new read follows
// the last pending transaction of session, unless session is 0.
func (o *Outbox) PlaceOf(p *tiers.Pending, session tiers.SessionID) (number uint64, read bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if number, read, found := o.find(p); found || session == 0 {
		return number, read
	}
	n := o.last[session]
	if n == 0 {
		return 0, false
	}
	if _, _, told := o.txns[n-o.txns[0].number].Pending.Result(); told {
		return 0, false // it has already failed with an unknown outcome
	}
	return n, false
}

// Reached reports whether a local read that follows p in the given session can run immediately (see
// PlaceOf). After Close, it returns the error that was passed to Close.
func (o *Outbox) Reached(p *tiers.Pending, session tiers.SessionID) (bool, error) {
	if p != nil && !p.Answered() {
		return false, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	// A completed p may have failed with an unknown outcome and still be pending in the outbox.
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

// find returns the position of p in the outbox, with the same results as PlaceOf. found is false if
// p is not pending there. The caller must hold o.mu.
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
// applied, waits is false and the caller must run the read itself.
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
	return nil
}

// Take claims a linearizable read, which the caller must then run or fail. It returns false if the
// read was already claimed.
func (o *Outbox) Take(f *Read) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.claim(f)
}

// TakeDue claims the reads in fs whose preceding transaction has been applied, and appends them to
// due for the caller to run. The other unclaimed reads are deferred until Answer is called for
// their transaction.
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

// TakeUnlessShown is like Take but does not claim a read that is being served in read-only mode,
// which no longer depends on a ReadIndex round.
func (o *Outbox) TakeUnlessShown(f *Read) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !f.Shown && o.claim(f)
}

// claim implements Take. The caller must hold o.mu.
func (o *Outbox) claim(f *Read) bool {
	if f.taken {
		return false
	}
	f.taken = true
	o.dropTaken()
	return true
}

// dropTaken removes claimed reads from the front of o.linear. The caller must hold o.mu.
func (o *Outbox) dropTaken() {
	i := 0
	for i < len(o.linear) && o.linear[i].taken {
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

// Show marks a read to be served in read-only mode, unless it has already been claimed.
func (o *Outbox) Show(f *Read) {
	o.mu.Lock()
	f.Shown = f.Shown || !f.taken
	o.mu.Unlock()
}

// PlacedBefore claims the linearizable reads that arrived before transaction n was submitted, for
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

// release claims the reads that are waiting for transaction n and appends them to the slice to. The
// caller must hold o.mu.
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

// Deferred is the Order in the Place of a request that was delayed before it reached the outbox.
type Deferred interface {
	// Entered returns the Pending that provides the result, or nil while the request is delayed.
	Entered() *tiers.Pending
}

// resolve returns the Pending that stands for p in the outbox, or nil if p is still delayed.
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

// RunLength returns how many transactions from number first on, at least 1 and at most limit, can
// be applied without a read in between. Reads that arrive later cannot be ordered before any of
// them, because all were submitted earlier.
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
