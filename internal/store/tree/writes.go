package tree

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

const (
	startsKept = 16      // earlier incarnations per member whose last number is retained
	sealsKept  = 1 << 16 // limit on transactions that are blocked by Tree.Seal at once
)

// writes holds the state for exactly-once writes: each member's last applied transaction number,
// the outcomes of recent transactions, and the transactions that must never be applied. It is part
// of content and guarded by Tree.mu. Its maps are small enough to copy for each snapshot.
type writes struct {
	origins  map[uint32]position   // last applied transaction of each member
	starts   map[uint32][]position // last transactions of earlier incarnations, oldest first
	seals    map[sealKey]struct{}  // transactions that must never be applied
	outcomes outcomes

	originSum uint64 // sum of the hashes of origins; see content.checksum
}

// position identifies the last applied transaction of one incarnation of a member.
type position struct {
	incarnation uint32
	number      uint64
}

// sealKey identifies a transaction that must never be applied (see Tree.Seal), either by its
// member's incarnation and its number, or by its session and request ID.
type sealKey struct {
	Origin  Origin
	Number  uint64
	Session tiers.SessionID
	Request tiers.RequestID
}

func (p sealKey) compare(q sealKey) int {
	return cmp.Or(
		cmp.Compare(p.Origin.Member, q.Origin.Member),
		cmp.Compare(p.Origin.Incarnation, q.Origin.Incarnation),
		cmp.Compare(p.Number, q.Number),
		cmp.Compare(p.Session, q.Session),
		cmp.Compare(p.Request, q.Request),
	)
}

// Withdrawn is the request ID of the no-op that replaces a transaction that timed out before it was
// sent. Its outcome is recorded as never applied.
const Withdrawn tiers.RequestID = 1<<64 - 1

// Sealing is a command that seals a transaction so that it will never be applied. It identifies the
// transaction either by write ID or by session and request ID.
type Sealing struct {
	Write   tiers.WriteID
	Session tiers.SessionID
	Request tiers.RequestID
}

func (s Sealing) key() sealKey {
	if s.Write != (tiers.WriteID{}) {
		return sealKey{Origin: Origin{s.Write.Member, s.Write.Incarnation}, Number: s.Write.Number}
	}
	return sealKey{Session: s.Session, Request: s.Request}
}

func newWrites() writes {
	return writes{
		origins: make(map[uint32]position),
		starts:  make(map[uint32][]position),
		seals:   make(map[sealKey]struct{}),
	}
}

// clone returns a copy that replaces w, to which no further transaction may be applied.
func (w *writes) clone() writes {
	return writes{
		origins:   maps.Clone(w.origins),
		starts:    maps.Clone(w.starts),
		seals:     maps.Clone(w.seals),
		outcomes:  w.outcomes.clone(),
		originSum: w.originSum,
	}
}

// advance records that transaction number n of a member's incarnation is being applied, if n is the
// next expected number. Otherwise it returns ErrRepeat, ErrGap or ErrOldIncarnation.
func (w *writes) advance(from Origin, n uint64, bugs bugInjector) error {
	old := w.origins[from.Member]
	p := old
	switch {
	case from.Incarnation < p.incarnation:
		return ErrOldIncarnation
	case from.Incarnation > p.incarnation:
		p = position{incarnation: from.Incarnation}
	}
	switch {
	case n <= p.number && !bugs.acceptRepeats():
		return ErrRepeat
	case n > p.number+1 && !bugs.acceptGaps():
		return ErrGap
	}
	p.number = max(p.number, n)
	if old.incarnation < p.incarnation {
		w.endStart(from.Member, old)
	}
	w.origins[from.Member] = p
	w.originSum += p.hash(from.Member) - old.hash(from.Member)
	return nil
}

// endStart handles the restart of a member by recording the last transaction number of its previous
// incarnation. That rules out all later transactions of the incarnation, so their entries in the
// set of transactions to reject (see Tree.Seal) are dropped.
func (w *writes) endStart(member uint32, p position) {
	if p.incarnation == 0 {
		return
	}
	olds := w.starts[member]
	if len(olds) == startsKept {
		olds = olds[1:]
	}
	w.starts[member] = append(slices.Clip(olds), p)
	for s := range w.seals {
		if s.Origin.Member == member && s.Origin.Incarnation <= p.incarnation {
			delete(w.seals, s)
		}
	}
}

// startState describes whether an incarnation of a member can still have transactions applied.
type startState uint8

const (
	startNow       startState = iota // it is the current or a future incarnation
	startOver                        // it has ended, so no more transactions are applied
	startForgotten                   // it has ended, and its last number is no longer known
)

// last returns the number of the last applied transaction from one incarnation of a member, and
// whether more can follow.
func (w *writes) last(from Origin) (last uint64, state startState) {
	p := w.origins[from.Member]
	switch {
	case from.Incarnation == p.incarnation:
		return p.number, startNow
	case from.Incarnation > p.incarnation:
		return 0, startNow
	}
	olds := w.starts[from.Member]
	for _, old := range olds {
		if old.incarnation == from.Incarnation {
			return old.number, startOver
		}
	}
	// Nothing is recorded about this run (incarnation) of the member: either none of its
	// transactions were applied, or its record was evicted. Assume the former only if no record
	// from that time has been evicted.
	if len(olds) > 0 && from.Incarnation > olds[0].incarnation ||
		len(olds) < startsKept && w.outcomes.whole {
		return 0, startOver
	}
	return 0, startForgotten
}

// newOutcome describes the result of a transaction. failed is the index of the op that failed.
func newOutcome(at int64, from Origin, n uint64, txn *tiers.Txn, r *Applied, failed int) outcome {
	o := outcome{
		origin: from, number: n, session: txn.Session, request: txn.Request,
		zxid: r.Zxid, at: at, code: codeOf(r.Err),
	}
	switch {
	case r.Err != nil && failed < len(txn.Ops):
		o.op, o.path = uint16(min(failed, 1<<16-1)), txn.Ops[failed].Path
		o.exhausted = errors.Is(r.Err, errSequenceExhausted)
	case r.Err == nil:
		upserted := ""
		for i := range r.Results {
			switch kind, result := txn.Ops[i].Kind, &r.Results[i]; {
			case kind == tiers.OpCreate && o.path == "":
				o.path = result.Path
			case kind == tiers.OpSetData && result.Path != "":
				upserted = cmp.Or(upserted, result.Path)
			case kind == tiers.OpSetData && o.version == 0:
				o.version = result.Stat.Version
			}
		}
		o.path = cmp.Or(o.path, upserted)
	}
	return o
}

// outcome implements Tree.Outcome.
func (w *writes) outcome(id tiers.WriteID) tiers.Outcome {
	from := Origin{id.Member, id.Incarnation}
	x := tiers.Outcome{Write: id}
	last, over := w.last(from)
	switch {
	case id.Number <= last:
		x.Fate = tiers.FateForgotten
		for o := range w.outcomes.each {
			if o.origin == from && o.number == id.Number {
				return o.public()
			}
		}
	case over == startForgotten:
		x.Fate = tiers.FateForgotten
	case over == startOver || w.sealed(sealKey{Origin: from, Number: id.Number}):
		x.Fate = tiers.FateNever
	}
	return x
}

// seal adds transactions to the set of those that must be rejected if they still arrive. When the
// set is full, it first drops the entries of ended sessions, whose transactions are rejected
// anyway.
func (w *writes) seal(ss []Sealing, ended *endedSet) {
	if len(w.seals)+len(ss) > sealsKept {
		for s := range w.seals {
			if ended.has(s.Session) {
				delete(w.seals, s)
			}
		}
	}
	for _, x := range ss {
		s := x.key()
		last, over := w.last(s.Origin)
		switch {
		case len(w.seals) >= sealsKept:
		case s.Number != 0 && (s.Number <= last || over != startNow):
		case s.Number == 0 && (s.Session == 0 || s.Request == 0):
		default:
			w.seals[s] = struct{}{}
		}
	}
}

func (w *writes) sealed(s sealKey) bool {
	_, is := w.seals[s]
	return is
}

// isBarred reports whether a transaction must be rejected because a client was told that it would
// never be applied; see Tree.Seal and Withdrawn.
func (w *writes) isBarred(from Origin, n uint64, txn *tiers.Txn) bool {
	if txn.Request == Withdrawn {
		return true
	}
	if len(w.seals) == 0 {
		return false
	}
	byWrite := sealKey{Origin: from, Number: n}
	if w.sealed(byWrite) {
		delete(w.seals, byWrite) // this number cannot be applied again, so the block can go
		return true
	}
	return txn.Request != 0 && w.sealed(sealKey{Session: txn.Session, Request: txn.Request})
}
