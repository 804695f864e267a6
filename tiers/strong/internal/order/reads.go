package order

import (
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Read is a linearizable or a local read that waits at its place between the own txns.
type Read struct {
	Query    tiers.Query
	Pending  tiers.Pending
	After    uint64 // own txn that must be applied first; set by the caller, from PlaceOf
	QueuedAt time.Time

	// Shown: it is answered in read-only mode, and its View tells its age. Guarded by Outbox.mu
	// until it is claimed.
	Shown bool

	before uint64 // own txns with greater numbers must not be applied yet
	taken  bool   // guarded by Outbox.mu; it is claimed
}

// PlaceOf returns what a Follow behind p for a session (0: nobody's) waits for: the number of the
// own txn (0: nothing), and whether p is itself a read that still waits, which the new one must not
// overtake. A p that was answered at once has no place of its own; then the new one is behind all
// that the session has unanswered.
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
		return 0, false // that its outcome is unknown
	}
	return n, false
}

// Reached reports whether a local read behind p for a session can be answered at once; see PlaceOf.
// Error: what Close was told.
func (o *Outbox) Reached(p *tiers.Pending, session tiers.SessionID) (bool, error) {
	if p != nil && !p.Answered() {
		return false, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	// An answered p may be a txn whose outcome is unknown, and that is still under way.
	return o.closed != nil || len(o.txns) == 0 ||
		p == nil && (session == 0 || o.last[session] == 0), o.closed
}

// What stands at a place of the outbox. The Number of a [tiers.Place] is that of an own txn, and
// one of these.
const (
	placeTxn   = iota // that txn
	placeLocal        // a local read that waits for it
	placeRound        // a linearizable read that waits for its round, and for that txn
	placeKinds        // how many there are
)

func (o *Outbox) placeAt(number, kind uint64) tiers.Place {
	return tiers.Place{Order: o, Number: number*placeKinds + kind}
}

// find returns what a Follow behind p waits for: see PlaceOf. Callers hold mu.
func (o *Outbox) find(p *tiers.Pending) (number uint64, read, found bool) {
	if p == nil {
		return 0, false, false
	}
	at := p.Place()
	if h, ok := at.Order.(*heldCall); ok {
		if p = h.in.Load(); p == nil {
			return 0, false, false
		}
		at = p.Place()
	}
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

// FollowLocal places a local read. waits is false when there is nothing to wait for: its caller
// runs it.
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

// FollowLinear places a linearizable read, behind f.After and before all txns to come.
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

// Take claims a linearizable read for the caller to run or fail: only the first call gets true.
func (o *Outbox) Take(f *Read) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.claim(f)
}

// TakeDue claims those linearizable reads whose txn is applied, for the caller to run, and appends
// them to due. The others are run with the answer to theirs.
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

// TakeUnlessShown is Take, but for a read that needs no read round any more.
func (o *Outbox) TakeUnlessShown(f *Read) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !f.Shown && o.claim(f)
}

// claim is Take for callers that hold mu.
func (o *Outbox) claim(f *Read) bool {
	if f.taken {
		return false
	}
	f.taken = true
	o.dropTaken()
	return true
}

// dropTaken forgets the claimed reads at the head. Callers hold mu.
func (o *Outbox) dropTaken() {
	i := 0
	for i < len(o.linear) && o.linear[i].taken {
		o.linear[i] = nil
		i++
	}
	o.linear = o.linear[i:]
}

// Locals returns the linearizable reads with Local that still wait.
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

// Show has a read answered in read-only mode, unless it is claimed already.
func (o *Outbox) Show(f *Read) {
	o.mu.Lock()
	f.Shown = f.Shown || !f.taken
	o.mu.Unlock()
}

// PlacedBefore claims the linearizable reads that came before own txn n was submitted. The log
// itself proves them fresh: n was proposed after they came, so all that was acknowledged before
// them is ordered before n.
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

// release claims the local reads behind own txn n. Callers hold mu.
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
