package eventual

import (
	"hash/crc32"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// writer is what this member itself writes, and the sessions it hosts. Its state is guarded by the
// view's mu.
type writer struct {
	t        *Tier
	salt     uint16 // of this member's name; below 1<<15
	seq      uint64
	sessions map[tiers.SessionID]*hosted
	// ended are the sessions that ended here: they don't come back for as long as anybody might
	// try.
	ended map[tiers.SessionID]ended
	// moved is when sessions were seen to have gone to another member: what they leave here, it
	// takes over, or it goes after a while.
	moved     map[tiers.SessionID]time.Time
	sequences *sequences
	warned    bool // of a lock; see warnOfRecipe
	// suspended has the paths of sessions' suspended records.
	suspended map[tiers.SessionID]map[string]struct{}
	// contested are the sessions that are here by the word of the Register, and elsewhere by
	// others' records.
	contested map[tiers.SessionID]struct{}
}

// hosted is a session that is attached to this member.
type hosted struct {
	timeout  time.Duration
	touched  time.Time
	attached uint64 // the clock at which it was; see crdt.Record
}

// ended is the end of a session that was attached here; attached is 0 if it was not.
type ended struct {
	at       time.Time
	attached uint64
}

const (
	// endedKept is how long the end of a session is remembered.
	endedKept = time.Hour
	// lastWords is how long after a session has moved its former host may still hear of it.
	lastWords = 2 * time.Second
	// maxTimeout bounds a session's timeout, in milliseconds: a year.
	maxTimeout = 365 * 24 * 3600 * 1000
	// maxData bounds a znode's data.
	maxData = 4 << 20
	// lanes is how many members are told apart by their clocks; 65,536 divided by it is how many
	// writes a millisecond has.
	lanes = 256
	// lostTime is by how many milliseconds a start is later than all that the disk has: a crash
	// takes what was written last, and others may have it.
	lostTime = 1000
)

func newWriter(t *Tier) (*writer, error) {
	w := &writer{t: t, sessions: make(map[tiers.SessionID]*hosted),
		ended: make(map[tiers.SessionID]ended), moved: make(map[tiers.SessionID]time.Time)}
	w.salt = uint16(crc32.Checksum([]byte(t.cfg.Name), castagnoli) >> 17)
	w.suspended = make(map[tiers.SessionID]map[string]struct{})
	w.contested = make(map[tiers.SessionID]struct{})
	w.seq = t.view.records.Known()[t.origin]
	rs := t.view.records
	rs.Lane(uint64(w.salt), lanes)
	rs.Tick(rs.Tick(0) + clock(lostTime))
	t.view.records.All(func(r *crdt.Record) bool {
		w.note(r)
		return true
	})
	var err error
	w.sequences, err = openSequences(t.cfg.Dir, func(parent string) bool {
		return t.view.mounts[parent] || t.view.records.Get(parent) != nil
	})
	return w, err
}

func (w *writer) write(txn *tiers.Txn) (tiers.Receipt, error) {
	acl, err := w.check(txn)
	v := w.t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	r := tiers.Receipt{Results: make([]tiers.Result, len(txn.Ops))}
	var wrote []*crdt.Record
	if err == nil && len(txn.Ops) > 0 {
		wrote, err = w.do(txn, acl, &r.Results[0])
	}
	for _, x := range wrote {
		w.commit(x)
	}
	w.t.out(wrote)
	// Not before the events were stamped: an answer is not older than what it caused.
	r.Zxid = v.zxid()
	if err == nil && len(txn.Ops) > 0 && txn.Ops[0].Kind != tiers.OpDelete {
		path := txn.Ops[0].Path
		if r.Results[0].Path != "" {
			path = r.Results[0].Path
		}
		if z := v.znodes[path]; z != nil {
			r.Results[0].Stat = z.stat()
		}
	}
	if err == nil {
		return r, nil
	}
	for i := range r.Results {
		r.Results[i] = tiers.Result{Err: err}
	}
	e := &tiers.OpError{Op: "txn", Err: err}
	if len(txn.Ops) > 0 {
		e.Op, e.Path = txn.Ops[0].Kind.String(), txn.Ops[0].Path
	}
	return r, e
}

// commit merges a record of this member's own and fires its events. Its ListChange is how many
// changes it tells of, if that is not to be found out here. Callers hold mu, and pass the record to
// Tier.out.
func (w *writer) commit(r *crdt.Record) {
	v := w.t.view
	z, old := v.znodes[r.Path], v.records.Of(r.Path, r.Owner())
	// What is hidden has left the list at each member, and nothing has counted that yet.
	ends := r.Deleted && old != nil && !old.Deleted &&
		(v.isHidden(old) || z != nil && z.record == old)
	if r.ListChange == 0 && (ends || !r.Deleted && z == nil) {
		r.ListChange = 1
	}
	if r.ListChange > 0 {
		if last := v.records.LastChange(tiers.ParentPath(r.Path), r.Origin.Name); last != nil {
			r.ListChange += last.ListChange
			// Also if this machine's clock was set back.
			r.Clock = max(r.Clock, v.records.After(last.Clock+1))
		}
	}
	v.put(r, false)
}

// next is a record of this member for path, that wins over all it knows. Callers hold mu.
func (w *writer) next(path string, now time.Time) *crdt.Record {
	w.seq++
	v, millis := w.t.view, w.t.clocks.wall(now).UnixMilli()
	r := &crdt.Record{Path: path, Clock: v.records.Tick(w.clock(millis)), Origin: w.t.origin,
		Seq: w.seq, Mtime: millis, Whole: true}
	if top := v.records.Get(path); top != nil {
		// What stood there has clocks of its own, which others may see a few steps further on; and
		// it may be of a member whose clock is ahead.
		r.Epoch = top.Epoch
		r.Clock = v.records.After(
			max(r.Clock, top.Clock+1, v.records.Shown(path, v.isHidden).Changed+256))
	}
	r.Created, r.Changed = r.Clock, r.Clock
	return r
}

// replace is the next record of old's owner, with what stays the same. It wins over old, and not
// over what stands above it for release 0.1.0, where the greatest record of a path is all that
// counts. Callers hold mu.
func (w *writer) replace(old *crdt.Record, now time.Time) *crdt.Record {
	r := w.next(old.Path, now)
	if top := w.t.view.records.Get(old.Path); top != old && !top.Deleted {
		r.Epoch, r.Clock = old.Epoch, old.Clock+1
	}
	r.Created, r.Changed = old.Clock, old.Clock
	if old.Whole {
		r.Created, r.Changed = old.Created, old.Changed
	}
	r.Version = old.Version
	r.Container, r.TTL, r.ACL, r.Aversion = old.Container, old.TTL, old.ACL, old.Aversion
	r.Session, r.Timeout, r.Host, r.Attached = old.Session, old.Timeout, old.Host, old.Attached
	return r
}

// tombstone ends a session's record. It keeps small data for restoreLosses. Callers hold mu.
func (w *writer) tombstone(old *crdt.Record, now time.Time) *crdt.Record {
	r := w.replace(old, now)
	r.Deleted = true
	if len(old.Data) <= maxTombstoneData {
		r.Data = old.Data
	}
	return r
}

// claim says again what a session's record holds, as one of this member's. Callers hold mu.
func (w *writer) claim(old *crdt.Record, s *hosted, now time.Time) *crdt.Record {
	r := w.replace(old, now)
	r.Epoch = max(r.Epoch, s.attached)
	r.Clock = max(r.Clock, r.Epoch)
	r.Data, r.Ctime, r.Mtime = old.Data, old.Ctime, old.Mtime
	r.Timeout, r.Host, r.Attached = s.timeout.Milliseconds(), w.t.origin, s.attached
	return r
}

// clock is that time on this member's clock: two members that write in one millisecond are told
// apart.
func (w *writer) clock(millis int64) uint64 { return clock(millis) + uint64(w.salt) }

// endForgotten ends the records that somebody knows and does not have, and so has deleted and
// forgotten. What a session holds that lives here is said again instead. It returns how many have
// ended.
func (w *writer) endForgotten(known crdt.Vector, there map[stamp]bool) (n int) {
	v, now := w.t.view, time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	var wrote []*crdt.Record
	for _, r := range recordsOf(v.records) {
		if r.Deleted || there[stamp{r.Origin, r.Seq}] || !known.Covers(r.Origin, r.Seq) {
			continue
		}
		if s := w.sessions[tiers.SessionID(r.Session)]; s != nil {
			wrote = append(wrote, w.claim(r, s, now))
			continue
		}
		x := w.tombstone(r, now)
		x.Session, x.Ended, x.Data = 0, r.Session, nil
		wrote = append(wrote, x)
		n++
	}
	for _, r := range wrote {
		w.commit(r)
	}
	w.t.out(wrote)
	return n
}

// out makes what was written durable, in the background, and sends it to the others. Callers hold
// the view's mu.
func (t *Tier) out(rs []*crdt.Record) {
	clear(t.view.told)
	if len(rs) == 0 {
		return
	}
	t.disk.append(rs, true)
	t.spread.send(rs)
}
