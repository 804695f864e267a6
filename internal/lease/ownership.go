package lease

import (
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A reconnecting client presents the last zxid that it has seen, which includes the creation of any
// lock that it knows it holds. If a record at least as recent shows no ephemeral znode, the client
// cannot be relying on a lock. An outdated record is therefore safe.

const (
	maxCheckpointEnded = 4096    // ended sessions that a checkpoint lists
	maxLedgerEntries   = 1 << 18 // further sessions cannot be resumed without a quorum
)

// resumeDeadline returns the deadline with which a session resumes, given whether a record lists it
// as an owner, and whether the record covers the last zxid that its client has seen.
func resumeDeadline(owner, covered bool) time.Time {
	switch {
	case owner:
		return Unconfirmed()
	case covered:
		return time.Time{}
	}
	return Unknown()
}

// Checkpoint is a member's stored record of the sessions that own ephemeral znodes. It is valid
// only for clients whose last seen zxid is between Floor and Zxid.
type Checkpoint struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Floor, Zxid tiers.Zxid
	Owners      []tiers.SessionID // sessions that own ephemeral znodes; sorted
	Ended       []tiers.SessionID // sessions that ended since Floor and may have held locks; sorted
}

// Deadline returns the deadline with which a session resumes. c may be nil.
func (c *Checkpoint) Deadline(id tiers.SessionID, seen tiers.Zxid) time.Time {
	if c == nil {
		return Unknown()
	}
	_, owner := slices.BinarySearch(c.Owners, id)
	_, ended := slices.BinarySearch(c.Ended, id)
	return resumeDeadline(owner, !ended && c.Floor <= seen && seen <= c.Zxid)
}

// Checkpointer produces a member's successive checkpoints.
type Checkpointer struct {
	floor tiers.Zxid
	ended []endedSession // oldest first
}

type endedSession struct {
	id tiers.SessionID
	by tiers.Zxid // the session ended at or before this zxid
}

// NewCheckpointer continues from the checkpoint saved before a restart. The caller observes every
// session that ends after the given zxid.
func NewCheckpointer(previous *Checkpoint, zxid tiers.Zxid) Checkpointer {
	c := Checkpointer{floor: previous.Floor}
	if zxid > previous.Zxid { // sessions may have ended unobserved in between
		c.floor = zxid
	}
	c.End(previous.Ended, previous.Zxid)
	return c
}

// End records sessions that ended at or before the given zxid.
func (c *Checkpointer) End(ids []tiers.SessionID, by tiers.Zxid) {
	for _, id := range ids {
		c.ended = append(c.ended, endedSession{id, by})
	}
	if excess := len(c.ended) - maxCheckpointEnded; excess > 0 {
		c.floor, c.ended = c.ended[excess-1].by, slices.Clone(c.ended[excess:])
	}
}

// Checkpoint returns the checkpoint for a zxid, given the owners at or after that zxid.
func (c *Checkpointer) Checkpoint(zxid tiers.Zxid, owners []tiers.SessionID) *Checkpoint {
	r := &Checkpoint{Floor: c.floor, Zxid: zxid, Owners: slices.Sorted(slices.Values(owners))}
	for _, e := range c.ended {
		r.Ended = append(r.Ended, e.id)
	}
	slices.Sort(r.Ended)
	r.Ended = slices.Compact(r.Ended)
	return r
}

// Ledger is an agent's record of which of its clients own ephemeral znodes.
type Ledger map[tiers.SessionID]ledgerEntry

type ledgerEntry struct {
	LedgerRecord
	recorded time.Time
}

// LedgerRecord is the stored form of a Ledger's entry.
type LedgerRecord struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  tiers.SessionID
	Zxid     tiers.Zxid // the highest zxid sent to the client
	Owns     bool
}

// NewLedger returns a Ledger with the given stored records.
func NewLedger(records []LedgerRecord, now time.Time) Ledger {
	l := make(Ledger, len(records))
	for _, r := range records {
		l[r.Session] = ledgerEntry{r, now}
	}
	return l
}

// Deadline returns the deadline with which a session resumes.
func (l Ledger) Deadline(id tiers.SessionID, seen tiers.Zxid) time.Time {
	e, known := l[id]
	return resumeDeadline(e.Owns, known && seen <= e.Zxid)
}

// Record notes a session's deadline, which the caller must have read after the highest zxid sent to
// the client. It reports whether the stored form has changed.
func (l Ledger) Record(id tiers.SessionID, sent tiers.Zxid, deadline, now time.Time) bool {
	old, known := l[id]
	if IsUnknown(deadline) || sent < old.Zxid || !known && len(l) >= maxLedgerEntries {
		return false
	}
	r := LedgerRecord{Session: id, Zxid: sent, Owns: !deadline.IsZero()}
	l[id] = ledgerEntry{r, now}
	return r != old.LedgerRecord
}

// Prune removes the entries that were last recorded before the given time.
func (l Ledger) Prune(before time.Time) {
	maps.DeleteFunc(l, func(_ tiers.SessionID, e ledgerEntry) bool {
		return e.recorded.Before(before)
	})
}

// Records returns the stored form of the ledger.
func (l Ledger) Records() (records []LedgerRecord) {
	for _, e := range l {
		records = append(records, e.LedgerRecord)
	}
	return records
}
