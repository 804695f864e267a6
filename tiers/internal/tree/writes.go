package tree

import (
	"cmp"
	"maps"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

const (
	startsKept = 16      // ended incarnations of a member, of which the last number is remembered
	sealsKept  = 1 << 16 // seals that are still of use
)

// writes has what is known of each member's txns: the last one that was applied, what became of the
// latest ones, and which will never be applied. It is a part of content, and guarded by Tree.mu
// like that.
type writes struct {
	origins  map[uint32]position   // the last txn of each member; small, copied by snapshots
	starts   map[uint32][]position // the last txns of its earlier starts, oldest first; likewise
	seals    map[sealKey]struct{}  // likewise
	outcomes outcomes
}

// position is the last txn of a member.
type position struct {
	incarnation uint32
	number      uint64
}

// promise says that a txn which had not been applied never will be. It names it by origin and
// number, or by session and request.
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

// Withdrawn is the request of a txn that its member has taken back before it was sent. It does
// nothing and is remembered as one that never applied.
const Withdrawn tiers.RequestID = 1<<64 - 1

// Sealing asks for a seal, by the id of a write or by session and request.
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

// now is a copy that later txns do not change.
func (w *writes) clone() writes {
	return writes{
		origins:  maps.Clone(w.origins),
		starts:   maps.Clone(w.starts),
		seals:    maps.Clone(w.seals),
		outcomes: w.outcomes.clone(),
	}
}

// count accepts number n of an origin if it is the next one. Errors: ErrRepeat, ErrGap,
// ErrOldIncarnation.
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
	return nil
}

// endStart remembers how far a member's start had come when the next one begins.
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

// startState is what is known of a start of a member.
type startState uint8

const (
	startNow       startState = iota // it goes on, or is still to come
	startOver                        // it has ended: nothing more of it is applied
	startForgotten                   // it has ended, and how far it came is not known any more
)

// last is the last number of an origin that was applied.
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
	// A start that never applied anything leaves no trace.
	if len(olds) > 0 && from.Incarnation > olds[0].incarnation ||
		len(olds) < startsKept && w.outcomes.whole {
		return 0, startOver
	}
	return 0, startForgotten
}

// remember notes how txn n of an origin was decided at a time; failed is the op that was refused.
func (w *writes) recordOutcome(
	at int64, from Origin, n uint64, txn *tiers.Txn, r *tiers.Receipt, failed int, err error,
) {
	o := outcome{
		origin: from, number: n, session: txn.Session, request: txn.Request,
		zxid: r.Zxid, at: at, code: codeOf(err),
	}
	switch {
	case err != nil && failed < len(txn.Ops):
		o.op, o.path = uint16(min(failed, 1<<16-1)), txn.Ops[failed].Path
	case err == nil:
		for i := range r.Results {
			switch kind := txn.Ops[i].Kind; {
			case kind == tiers.OpCreate && o.path == "":
				o.path = r.Results[i].Path
			case kind == tiers.OpSetData && o.version == 0:
				o.version = r.Results[i].Stat.Version
			}
		}
	}
	w.outcomes.add(o)
}

// outcome is what became of a txn; see Tree.Outcome.
func (w *writes) outcome(id tiers.WriteID) tiers.Outcome {
	from := Origin{id.Member, id.Incarnation}
	x := tiers.Outcome{Write: id}
	last, over := w.last(from)
	switch {
	case id.Number <= last:
		x.Fate = tiers.FateForgotten
		w.outcomes.each(func(o *outcome) bool {
			if o.origin == from && o.number == id.Number {
				x = o.public()
				return false
			}
			return true
		})
	case over == startForgotten:
		x.Fate = tiers.FateForgotten
	case over == startOver || w.sealed(sealKey{Origin: from, Number: id.Number}):
		x.Fate = tiers.FateNever
	}
	return x
}

// seal takes seals; see Tree.Seal. The end of a session alone keeps its txns out: where there are
// too many seals, those of ended sessions are dropped.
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

// barred tells whether a txn that arrives was sealed.
func (w *writes) isBarred(from Origin, n uint64, txn *tiers.Txn) bool {
	if txn.Request == Withdrawn {
		return true
	}
	if len(w.seals) == 0 {
		return false
	}
	byWrite := sealKey{Origin: from, Number: n}
	if w.sealed(byWrite) {
		delete(w.seals, byWrite) // the window and the origin's position tell from now on
		return true
	}
	return txn.Request != 0 && w.sealed(sealKey{Session: txn.Session, Request: txn.Request})
}
