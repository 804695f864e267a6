package order

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// MaxBatchTxns and MaxBatchBytes limit a batch that is forwarded to the leader, and are the target
// size of a Raft entry. A single transaction may exceed MaxBatchBytes.
const (
	MaxBatchTxns  = 4096
	MaxBatchBytes = 1 << 20
)

// Outbox holds a member's pending transactions, numbered in submission order, and the reads that
// are ordered between them. It is safe for concurrent use.
//
// A leader can fail with any part of what it has been sent, so a member must be able to resend each
// transaction until its own tree has applied it. The outbox keeps them for that purpose, but
// performs no I/O. docs/internals/write-path.md explains how the sender and the tree use it to
// apply each transaction exactly once.
//
// The transactions form a window of consecutive numbers, which Add extends at the back and Answer
// shortens at the front. Next advances a cursor through the window, and Rewind moves the cursor
// back to the front. A transaction is in one of these states:
//
//   - Unsent: Next has never returned it, so it cannot be in the log.
//   - Sent: Next has returned it at least once. It may be in the log, even after a Rewind.
//   - No-op: while it was unsent, it timed out (Overdue) or its pipeline failed (Next). It keeps
//     its number, and is sent without its operations.
//   - Removed: the local tree has applied it (Answer), or a snapshot has covered it (SkipTo).
//
// A local [Read] waits in readsAfter until its preceding transaction is applied. A linearizable one
// waits in linearReads for its ReadIndex round first, and also records the last transaction that it
// may see. The outbox maintains these invariants:
//
//   - Numbers have no gaps and are never reused. A timeout therefore removes no transaction.
//   - Only an unsent transaction becomes a no-op, so all copies of a number have the same content.
//   - Until Close, a waiting read is claimed at most once. The goroutine that claims it must
//     complete it.
//   - The outbox returns results and reads to its caller to complete, so that no client callback
//     runs under mu.
//
// For example, a session submits write 7, a linearizable read and write 8. Next returns both
// writes, and returns them again after an election has caused a Rewind. If the read's round
// completes first, TakeDue moves the read to readsAfter, and Answer returns it together with write
// 7. If both writes commit first, PlacedBefore returns the read just before write 8 is applied.
// Either way, the read sees write 7 and not write 8.
type Outbox struct {
	growth      atomic.Int64     // see Growth
	acls        tree.PendingACLs // see ACLs
	held        atomic.Bool      // see Hold
	highestSent atomic.Uint64    // highest number that Next has returned; written with mu held

	mu   sync.Mutex
	txns []Txn  // pending transactions, numbered consecutively; guarded by mu
	buf  []Txn  // empty slice over the backing array of txns; guarded by mu
	next uint64 // number of the next transaction; guarded by mu
	// lastBySession maps each session to the number of its last pending transaction. It is guarded
	// by mu.
	lastBySession map[tiers.SessionID]uint64
	cursor        uint64 // number of the next transaction to send; guarded by mu
	lastApplied   uint64 // number of the last applied transaction; guarded by mu
	closeErr      error  // the error passed to Close; guarded by mu
	// readsAfter maps a transaction number to the reads that run once it is applied. It is guarded
	// by mu.
	readsAfter map[uint64][]*Read
	// linearReads holds the linearizable reads that await a ReadIndex round, in arrival order. It
	// is guarded by mu.
	linearReads  []*Read
	linearCounts readCounts // guarded by mu

	// Applying ensures that a read never sees a transaction that this member submitted after it. It
	// is held while a local transaction is applied together with the reads ordered just before it,
	// and while reads run after their ReadIndex round. It is acquired before mu.
	Applying sync.Mutex

	// wake signals the sender that there may be transactions to send.
	wake notify.Signal

	// addedCost and removedCost are the cumulative sizes, including a fixed overhead each, of the
	// transactions that have entered and left the outbox. Backlog uses the difference, the data in
	// flight, to apply backpressure.
	addedCost, removedCost atomic.Int64
	length                 atomic.Int32 // len(txns), readable without mu
}

// Txn is a transaction in the outbox that has not been applied yet.
type Txn struct {
	number  uint64
	size    int   // estimated size in bytes
	growth  int64 // tree.MaxGrowth plus acls.Growth
	acls    tree.ACLCost
	Txn     tiers.Txn
	Pending *tiers.Pending

	queuedAt time.Time
	sentAt   time.Time // zero if it has never been sent
	dropped  bool      // its pipeline had failed when it was to be sent; see drop
}

// NewOutbox returns an empty outbox whose first transaction gets number 1.
func NewOutbox() *Outbox {
	return &Outbox{
		next: 1, cursor: 1, lastBySession: make(map[tiers.SessionID]uint64),
		readsAfter: make(map[uint64][]*Read), wake: notify.NewSignal(),
	}
}

// Wake returns a channel that receives a value when there may be transactions to send.
func (o *Outbox) Wake() <-chan struct{} { return o.wake }

// Signal wakes the goroutine that forwards pending transactions to the leader.
func (o *Outbox) Signal() {
	o.wake.Set()
}

// Hold keeps Next from returning transactions until Resume is called.
func (o *Outbox) Hold() { o.held.Store(true) }

// Resume undoes Hold.
func (o *Outbox) Resume() {
	o.held.Store(false)
	o.Signal()
}

// WasSent reports whether Next has ever returned transaction number n.
func (o *Outbox) WasSent(n uint64) bool { return n <= o.highestSent.Load() }

// Add queues txn to be sent to the leader, and returns a handle for its result. The handle has no
// write ID, with which to look up the outcome later, if the cluster has not assigned this member
// its numeric ID yet.
func (o *Outbox) Add(
	txn tiers.Txn, size int, acls tree.ACLCost, now time.Time, from tree.Origin,
) *tiers.Pending {
	o.mu.Lock()
	if o.closeErr != nil {
		err := o.closeErr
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
	growth := tree.MaxGrowth(&txn) + acls.Growth
	o.growth.Add(growth)
	o.acls.Add(acls)
	o.push(Txn{
		number: n, size: size, growth: growth, acls: acls, Txn: txn, Pending: p, queuedAt: now,
	})
	o.lastBySession[txn.Session] = n
	o.mu.Unlock()
	o.Signal()
	return p
}

// push appends x to o.txns, which slides through its backing array as transactions complete. When
// it reaches the end, push moves it back to the front, or reallocates the array if that is too
// small or far too large. The caller must hold o.mu.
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
	o.length.Add(1)
}

// inFlightCost returns the total size of the pending transactions, including a fixed overhead for
// each.
func (o *Outbox) inFlightCost() int64 { return o.addedCost.Load() - o.removedCost.Load() }

// Growth estimates how many bytes the pending transactions can add to the tree's memory.
func (o *Outbox) Growth() int64 { return o.growth.Load() }

// ACLs returns the large ACLs that the pending transactions store.
func (o *Outbox) ACLs() *tree.PendingACLs { return &o.acls }

// removeThrough removes the transactions up to the given number, and calls removed for each. The
// caller must hold o.mu.
func (o *Outbox) removeThrough(number uint64, removed func(*Txn)) {
	var n int
	var cost, growth int64
	for ; n < len(o.txns) && o.txns[n].number <= number; n++ {
		x := &o.txns[n]
		cost, growth = cost+costOf(x.size), growth+x.growth
		o.acls.Remove(x.acls)
		if o.lastBySession[x.Txn.Session] == x.number {
			delete(o.lastBySession, x.Txn.Session)
		}
		removed(x)
	}
	o.removedCost.Add(cost)
	o.growth.Add(-growth)
	o.length.Add(int32(-n))
	clear(o.txns[:n])
	o.txns = o.txns[n:]
}

// Unanswered reports whether the session has a pending transaction in the outbox.
func (o *Outbox) Unanswered(id tiers.SessionID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lastBySession[id] != 0
}

// Answer removes from the outbox a range of transactions that have just been applied, and any
// earlier ones. For each transaction in the range, it appends the result handle to the given slice,
// or nil if the transaction was already removed. It also returns the reads that waited for these
// transactions, which the caller must run.
func (o *Outbox) Answer(
	first, last uint64, pending []*tiers.Pending,
) (_ []*tiers.Pending, reads []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	start := len(pending)
	for n := first; n <= last; n++ {
		pending, reads = append(pending, nil), o.claimReadsAfter(reads, n)
	}
	o.removeThrough(last, func(x *Txn) {
		if x.number >= first {
			pending[start+int(x.number-first)] = x.Pending
		}
	})
	o.lastApplied = max(o.lastApplied, last)
	o.cursor = max(o.cursor, last+1)
	o.trimClaimed()
	return pending, reads
}

// Len returns the number of unanswered transactions.
func (o *Outbox) Len() int { return int(o.length.Load()) }

// Last returns the number of the session's most recent unanswered transaction, or 0.
func (o *Outbox) Last(id tiers.SessionID) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lastBySession[id]
}

// Rewind makes the sender resend all pending transactions, starting with the oldest.
func (o *Outbox) Rewind() {
	o.mu.Lock()
	o.cursor = o.lastApplied + 1
	pending := len(o.txns) > 0
	o.mu.Unlock()
	if pending {
		o.Signal()
	}
}

// Next returns the next batch to send to the leader and its estimated size in bytes. It returns nil
// if all pending transactions have been sent. A transaction whose pipeline has failed is replaced
// with a no-op, unless it has been sent before.
func (o *Outbox) Next(from tree.Origin, now time.Time) (b *tree.Batch, size int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.txns) == 0 || o.held.Load() {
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
		if err := t.Txn.Pipeline.Err(); err != nil && t.sentAt.IsZero() {
			t.drop(err)
		}
		t.sentAt = now
		if t.dropped {
			b.Txns = append(b.Txns, tiers.Txn{Request: tree.Withdrawn})
		} else {
			b.Txns = append(b.Txns, t.Txn)
		}
		o.cursor = t.number + 1
	}
	o.highestSent.Store(max(o.highestSent.Load(), o.cursor-1))
	return b, size
}

// Unheard reports whether the oldest pending transaction was sent to the leader so long ago that it
// should be resent. The given timeout is extended according to the amount of data that was sent.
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

// TakeOvertaken claims the waiting reads that precede a pending transaction of their session, for
// the caller to fail before it installs a snapshot. The snapshot may include that transaction.
func (o *Outbox) TakeOvertaken() (reads []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	take := func(f *Read) {
		if !f.claimed && f.Evaluate == nil &&
			o.lastBySession[f.Query.Session] > max(f.lastVisible, f.After) {
			f.claimed = true
			reads = append(reads, f)
		}
	}
	for _, f := range o.linearReads {
		take(f)
	}
	for _, fs := range o.readsAfter {
		for _, f := range fs {
			take(f)
		}
	}
	o.trimClaimed()
	return reads
}

// SkipTo removes the transactions up to n after a snapshot from the leader has covered them. They
// were applied or rejected, but their results are unknown on this member. SkipTo returns their
// Pendings and the reads that were waiting for them. The caller must run those reads.
func (o *Outbox) SkipTo(n uint64) (unknown []*tiers.Pending, reads []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.removeThrough(n, func(x *Txn) { unknown = append(unknown, x.Pending) })
	o.lastApplied = max(o.lastApplied, n)
	o.cursor = max(o.cursor, n+1)
	for m := range o.readsAfter {
		if m <= n {
			reads = o.claimReadsAfter(reads, m)
		}
	}
	return unknown, reads
}

// Overdue returns the requests that were queued before t, for the caller to complete:
//
//   - refused are transactions that were never sent. They are withdrawn and will never be applied.
//     Neither will the unsent transactions of the same pipelines.
//   - unknown are transactions that were sent. They stay in the outbox and may still be applied.
//   - reads are linearizable reads, which the caller must fail.
//   - orphans are local reads that were waiting for one of those transactions. The caller must run
//     them after completing the transactions, to preserve the order of responses. They may or may
//     not see a transaction whose outcome is unknown.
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
			o.addedCost.Add(int64(x.size - was))
		default:
			unknown = append(unknown, x.Pending)
		}
		orphans = o.claimReadsAfter(orphans, x.number)
	}
	if len(refused) > 0 {
		o.rebuildLastBySession()
	}
	for _, f := range o.linearReads {
		if !f.claimed && !f.Shown && !f.QueuedAt.After(t) {
			f.claimed = true
			reads = append(reads, f)
		}
	}
	o.trimClaimed()
	return refused, unknown, reads, orphans
}

// drop makes the outbox send a no-op instead of x, which then fails with the cause. x keeps its
// position until then, so that the reads of its session stay in order.
func (x *Txn) drop(cause error) {
	result, failure := x.Pending, &tiers.OpError{Op: "submit", Err: cause}
	if len(x.Txn.Ops) > 0 {
		failure.Path = x.Txn.Ops[0].Path
	}
	x.dropped, x.Pending = true, new(tiers.Pending)
	x.Pending.Then(func(r tiers.Receipt, _ error) {
		result.Complete(tiers.Receipt{Zxid: r.Zxid}, failure)
	})
}

// withdraw replaces a transaction that was never sent with a no-op, and fails its pipeline. Its
// number cannot be reused, because the client already has the write ID and may query its outcome.
func (x *Txn) withdraw() {
	x.Txn.Pipeline.Fail(sideband.ErrWriteGap)
	x.Txn, x.Pending = tiers.Txn{Request: tree.Withdrawn}, new(tiers.Pending)
	x.size = Size(&tiers.Txn{})
}

// rebuildLastBySession recomputes each session's last pending transaction after unsent transactions
// were replaced with no-ops. The caller must hold o.mu.
func (o *Outbox) rebuildLastBySession() {
	clear(o.lastBySession)
	for i := range o.txns {
		if x := &o.txns[i]; x.Txn.Request != tree.Withdrawn {
			o.lastBySession[x.Txn.Session] = x.number
		}
	}
}

// Close makes all future requests fail with cause. It returns the pending transactions and reads,
// which the caller must complete.
func (o *Outbox) Close(cause error) (txns []*tiers.Pending, reads []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closeErr = cause
	for _, x := range o.txns {
		txns = append(txns, x.Pending)
	}
	for _, fs := range o.readsAfter {
		reads = append(reads, fs...)
	}
	for _, f := range o.linearReads {
		if !f.claimed {
			f.claimed = true
			reads = append(reads, f)
		}
	}
	o.txns, o.readsAfter, o.linearReads = nil, nil, nil
	clear(o.lastBySession)
	return txns, reads
}

// Given returns the sequence number of the transaction that was most recently added to the outbox.
func (o *Outbox) Given() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.next - 1
}

// Passed reports whether all transactions numbered up to n are no longer pending.
func (o *Outbox) Passed(n uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.txns) == 0 || o.txns[0].number > n
}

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

	lastVisible uint64 // the read must not see transactions with higher numbers
	claimed     bool   // the read has been claimed; guarded by Outbox.mu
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
	n := o.lastBySession[session]
	if n == 0 || o.txns[n-o.txns[0].number].Pending.Answered() { // failed with an unknown outcome
		return 0, read
	}
	return n, read
}

// readCounts counts the reads in Outbox.linearReads by a hash of their session. It spares most
// sessions a search, at less cost to linearizable reads than a map.
type readCounts [1 << 12]int32

func (c *readCounts) of(session tiers.SessionID) *int32 { return &c[uint64(session)%uint64(len(c))] }

// hasLinearRead reports whether a linearizable read of the session is waiting. The caller must hold
// o.mu.
func (o *Outbox) hasLinearRead(session tiers.SessionID) bool {
	if session == 0 || *o.linearCounts.of(session) == 0 {
		return false
	}
	for _, f := range slices.Backward(o.linearReads) {
		if f.Query.Session == session && !f.claimed {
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
	if o.closeErr == nil && o.hasLinearRead(session) {
		return false, nil
	}
	// Even if the preceding request p has completed, it may only have timed out with an unknown
	// outcome, and its transaction may still be applied. The read must then wait.
	return o.closeErr != nil || len(o.txns) == 0 ||
		p == nil && (session == 0 || o.lastBySession[session] == 0), o.closeErr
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
	if o.closeErr != nil {
		return false, o.closeErr
	}
	if f.After <= o.lastApplied {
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
	if o.closeErr != nil {
		return o.closeErr
	}
	f.Pending.SetPlace(o.placeAt(f.After, placeRound))
	f.lastVisible = o.next - 1
	o.linearReads = append(o.linearReads, f)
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
		case f.claimed:
		case f.After > o.lastApplied:
			o.readsAfter[f.After] = append(o.readsAfter[f.After], f)
		default:
			f.claimed = true
			due = append(due, f)
		}
	}
	o.trimClaimed()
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
	if f.claimed {
		return false
	}
	f.claimed = true
	o.trimClaimed()
	return true
}

// trimClaimed removes the reads that are no longer waiting from the front of the queue of
// linearizable reads. The caller must hold o.mu.
func (o *Outbox) trimClaimed() {
	i := 0
	for i < len(o.linearReads) && o.linearReads[i].claimed {
		*o.linearCounts.of(o.linearReads[i].Query.Session)--
		o.linearReads[i] = nil
		i++
	}
	o.linearReads = o.linearReads[i:]
}

// Locals returns the waiting linearizable reads that have Query.Local set and so may be served in
// read-only mode.
func (o *Outbox) Locals() (fs []*Read) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.linearReads {
		if f.Query.Local && !f.claimed && !f.Shown {
			fs = append(fs, f)
		}
	}
	return fs
}

// Show marks a waiting linearizable read to be served from possibly stale local state, because the
// member has lost its quorum. It does nothing if the read has already been taken.
func (o *Outbox) Show(f *Read) {
	o.mu.Lock()
	f.Shown = f.Shown || !f.claimed
	o.mu.Unlock()
}

// PlacedBefore takes the linearizable reads that arrived before transaction n was submitted, for
// the caller to run just before it applies n. These reads need no ReadIndex round: n was proposed
// after they arrived, so every write acknowledged before them precedes n in the log.
func (o *Outbox) PlacedBefore(n uint64) []*Read {
	o.mu.Lock()
	defer o.mu.Unlock()
	var due []*Read
	for _, f := range o.linearReads {
		if f.lastVisible >= n {
			break
		}
		if !f.claimed {
			f.claimed = true
			due = append(due, f)
		}
	}
	o.trimClaimed()
	return due
}

// claimReadsAfter takes the reads that are waiting for transaction n and appends them to the given
// slice, for the caller to run. The caller must hold o.mu.
func (o *Outbox) claimReadsAfter(to []*Read, n uint64) []*Read {
	for _, f := range o.readsAfter[n] {
		if !f.claimed {
			f.claimed = true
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
	for _, f := range o.linearReads {
		if !f.claimed {
			last = min(last, max(first, f.lastVisible))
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
