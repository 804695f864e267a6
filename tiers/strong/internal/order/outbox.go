package order

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// What one batch to the leader, and one raft entry, may hold at most; a single txn may be larger.
const (
	MaxBatchTxns  = 4096
	MaxBatchBytes = 1 << 20
)

// Outbox keeps the order of what a member was asked: its unanswered txns, numbered, and the reads
// placed between them. Its methods may be called concurrently.
type Outbox struct {
	mu   sync.Mutex
	txns []Txn  // guarded by mu; unanswered, ascending numbers without gaps
	buf  []Txn  // guarded by mu; empty; all memory of own
	next uint64 // guarded by mu; the number of the next txn
	// Guarded by mu; the number of each session's last txn in own.
	last     map[tiers.SessionID]uint64
	cursor   uint64 // guarded by mu; the number from which the sender goes on
	answered uint64 // guarded by mu; the last number applied here
	closed   error  // guarded by mu; why nothing is accepted any more
	// behind has the local reads that wait for the txn with that number. Guarded by mu.
	readsAfter map[uint64][]*Read
	// linear has the linearizable reads that still wait for their round, in the order they came.
	// Guarded by mu.
	linear []*Read

	// Applying is held while an own txn is applied with the reads placed right before it, and while
	// reads that had their read round are run: so a placed read sees no txn that was submitted
	// after it. Taken before mu.
	Applying sync.Mutex

	// wake tells the sender that there is something to do; capacity 1.
	wake notify.Signal

	// The costs of all txns that were given to it, and of those that have left it; see Backlog.
	given, done atomic.Int64
}

// Txn is a txn that waits for its answer.
type Txn struct {
	number  uint64
	size    int // about, in bytes
	Txn     tiers.Txn
	Pending *tiers.Pending

	queuedAt time.Time
	sentAt   time.Time // zero: not yet
}

// NewOutbox returns an empty one.
func NewOutbox() *Outbox {
	return &Outbox{
		next: 1, cursor: 1, last: make(map[tiers.SessionID]uint64),
		readsAfter: make(map[uint64][]*Read), wake: notify.NewSignal(),
	}
}

// Wake gets a value when there may be something to send.
func (o *Outbox) Wake() <-chan struct{} { return o.wake }

// Signal wakes the sender.
func (o *Outbox) Signal() {
	o.wake.Set()
}

// Add queues txn and returns its Pending, which is named after from if that has a number yet.
func (o *Outbox) Add(txn tiers.Txn, size int, now time.Time, from tree.Origin) *tiers.Pending {
	o.mu.Lock()
	if o.closed != nil {
		err := o.closed
		o.mu.Unlock()
		return tiers.Completed(tiers.Receipt{}, err)
	}
	n := o.next
	o.next++
	var id tiers.WriteID
	if from.Member != 0 {
		id = tiers.WriteID{Member: from.Member, Incarnation: from.Incarnation, Number: n}
	}
	p := tiers.NewPending(id)
	p.SetPlace(o.placeAt(n, placeTxn))
	o.push(Txn{number: n, size: size, Txn: txn, Pending: p, queuedAt: now})
	o.last[txn.Session] = n
	o.mu.Unlock()
	o.Signal()
	return p
}

// push appends to own, whose beginning moves on with the answers. At the end of its memory it goes
// on in front, or in other memory if that has become too small or much too big. Callers hold mu.
func (o *Outbox) push(x Txn) {
	if n := len(o.txns); n == cap(o.txns) {
		left := o.txns
		if size := cap(o.buf); n > size/2 || n < size/64 {
			o.buf = make([]Txn, 0, 16+4*n)
			o.txns = append(o.buf, left...)
		} else {
			o.txns = append(o.buf, left...)
			clear(left)
		}
	}
	o.txns = append(o.txns, x)
}

// underWay is the cost of what has no answer yet.
func (o *Outbox) inFlightCost() int64 { return o.given.Load() - o.done.Load() }

// leave is called for each txn that leaves own. Callers hold mu.
func (o *Outbox) leave(x *Txn) {
	o.done.Add(costOf(x.size))
	if o.last[x.Txn.Session] == x.number {
		delete(o.last, x.Txn.Session)
	}
}

// Unanswered reports whether a txn of the session waits for its answer.
func (o *Outbox) Unanswered(id tiers.SessionID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last[id] != 0
}

// Answer removes own txn n and everything before it. It returns the Pending of n, if it still
// waits, and the local reads placed behind it, claimed for the caller to run.
func (o *Outbox) Answer(n uint64) (p *tiers.Pending, reads []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.txns) > 0 && o.txns[0].number <= n {
		if o.txns[0].number == n {
			p = o.txns[0].Pending
		}
		o.leave(&o.txns[0])
		o.txns[0] = Txn{}
		o.txns = o.txns[1:]
	}
	if n > o.answered {
		o.answered = n
	}
	if n >= o.cursor {
		o.cursor = n + 1
	}
	reads = o.release(nil, n)
	o.dropTaken()
	return p, reads
}

// Rewind makes the sender begin again at the oldest unanswered txn.
func (o *Outbox) Rewind() {
	o.mu.Lock()
	o.cursor = o.answered + 1
	pending := len(o.txns) > 0
	o.mu.Unlock()
	if pending {
		o.Signal()
	}
}

// Next returns what is to be sent next, and about how many bytes that is; nil if there is nothing.
func (o *Outbox) Next(from tree.Origin, now time.Time) (b *tree.Batch, size int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.txns) == 0 {
		return nil, 0
	}
	i := int(o.cursor - o.txns[0].number)
	if o.cursor < o.txns[0].number {
		i = 0
	}
	if i == len(o.txns) {
		return nil, 0
	}
	b = &tree.Batch{Origin: from, Txns: make([]tiers.Txn, 0, min(len(o.txns)-i, MaxBatchTxns))}
	for ; i < len(o.txns) && len(b.Txns) < MaxBatchTxns; i++ {
		t := &o.txns[i]
		if size+t.size > MaxBatchBytes && len(b.Txns) > 0 {
			break
		}
		size += t.size
		if len(b.Txns) == 0 {
			b.First = t.number
		}
		t.sentAt = now
		b.Txns = append(b.Txns, t.Txn)
		o.cursor = t.number + 1
	}
	return b, size
}

// Unheard reports whether what was sent has had no answer for longer than timeout and its size
// allow.
func (o *Outbox) Unheard(now time.Time, timeout time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.txns) == 0 || o.txns[0].sentAt.IsZero() || now.Sub(o.txns[0].sentAt) <= timeout {
		return false
	}
	size := 0
	for i := range o.txns {
		if o.txns[i].sentAt.IsZero() {
			break
		}
		size += o.txns[i].size
	}
	return now.Sub(o.txns[0].sentAt) > timeout+Longer(size)
}

// SkipTo moves past own txns whose answers were lost in a snapshot from the leader: they were
// decided, but how is not known here. reads waited for them: they are claimed for the caller to
// run.
func (o *Outbox) SkipTo(n uint64) (unknown []*tiers.Pending, reads []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.txns) > 0 && o.txns[0].number <= n {
		unknown = append(unknown, o.txns[0].Pending)
		o.leave(&o.txns[0])
		o.txns[0] = Txn{}
		o.txns = o.txns[1:]
	}
	o.answered = max(o.answered, n)
	o.cursor = max(o.cursor, n+1)
	for m := range o.readsAfter {
		if m <= n {
			reads = o.release(reads, m)
		}
	}
	return unknown, reads
}

// Overdue returns what has waited since before t:
//
//   - refused were never sent: they are withdrawn, and nothing ever happens to them;
//   - unknown were sent, and keep their place;
//   - reads are linearizable reads without an answer, claimed for the caller to fail;
//   - orphans are local reads that waited for one of those txns, claimed for the caller to run: the
//     order of answers is kept, and what a txn of unknown outcome will do is not known to them
//     either.
func (o *Outbox) Overdue(t time.Time) (
	refused []Txn, unknown []*tiers.Pending, reads, orphans []*Read,
) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.txns {
		x := &o.txns[i]
		switch {
		case x.queuedAt.Add(Longer(x.size)).After(t) || x.Txn.Request == tree.Withdrawn:
			continue
		case x.sentAt.IsZero():
			refused = append(refused, *x)
			was := x.size
			x.withdraw()
			o.given.Add(int64(x.size - was))
		default:
			unknown = append(unknown, x.Pending)
		}
		orphans = o.release(orphans, x.number)
	}
	if len(refused) > 0 {
		o.recount()
	}
	for _, f := range o.linear {
		if !f.taken && !f.Shown && !f.QueuedAt.After(t) {
			f.taken = true
			reads = append(reads, f)
		}
	}
	o.dropTaken()
	return refused, unknown, reads, orphans
}

// withdraw leaves the number of a txn that was never sent to one that does nothing: its caller was
// told the number and may ask about it, so no other txn gets it.
func (x *Txn) withdraw() {
	x.Txn, x.Pending = tiers.Txn{Request: tree.Withdrawn}, new(tiers.Pending)
	x.size = Size(&tiers.Txn{})
}

// recount finds the last txn of each session again. Callers hold mu.
func (o *Outbox) recount() {
	clear(o.last)
	for i := range o.txns {
		if x := &o.txns[i]; x.Txn.Request != tree.Withdrawn {
			o.last[x.Txn.Session] = x.number
		}
	}
}

// Close refuses everything from now on, with why, and returns what was waiting.
func (o *Outbox) Close(why error) (txns []*tiers.Pending, reads []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = why
	for _, x := range o.txns {
		txns = append(txns, x.Pending)
	}
	for _, fs := range o.readsAfter {
		reads = append(reads, fs...)
	}
	for _, f := range o.linear {
		if !f.taken {
			f.taken = true
			reads = append(reads, f)
		}
	}
	o.txns, o.readsAfter, o.linear = nil, nil, nil
	clear(o.last)
	return txns, reads
}

// Given returns the last number that was given to a txn.
func (o *Outbox) Given() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.next - 1
}

// Passed reports whether no txn up to n waits any more.
func (o *Outbox) Passed(n uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.txns) == 0 || o.txns[0].number > n
}
