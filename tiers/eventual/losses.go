package eventual

import (
	"cmp"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
	"github.com/strata-coord/strata/tiers/internal/access"
)

// closeReporter is an optional interface of a [Register].
type closeReporter interface {
	// Closed reports whether a session is known to have been closed by its client.
	Closed(id tiers.SessionID) bool
}

// deliberate reports whether r is a tombstone that a client requested, by a delete or by closing
// its session.
func deliberate(r *crdt.Record) bool {
	return r.Deleted && (r.Cause == crdt.Closed || r.Session == 0 && r.Cause != crdt.Reaped)
}

// setCause sets the cause of tombstones that have not been committed yet.
func setCause(tombstones []*crdt.Record, cause crdt.Cause) {
	for _, r := range tombstones {
		r.Cause = cause
	}
}

// recordLoss is called when the ephemeral record r stops being shown and nothing replaces it,
// before its znode is pruned. Either the tombstone or the Register may be first to report that the
// session was closed. If neither has yet, put clears the loss when the tombstone arrives. Callers
// hold mu.
func (v *view) recordLoss(r *crdt.Record) {
	if now := v.records.Of(r.Path, r.Session); now == nil || deliberate(now) {
		return
	}
	if v.closer != nil && v.closer.Closed(tiers.SessionID(r.Session)) {
		return
	}
	dir, name := tiers.SplitPath(r.Path)
	parent := v.znodes[dir]
	l := tiers.Loss{
		Name: name, Time: time.Now(), Data: r.Data, Siblings: len(parent.rest().kids) - 1,
	}
	if l.Data == nil {
		l.Data = []byte{}
	}
	v.losses.Add(dir, l, aclOf(r), parent.list())
}

// restoreLosses rebuilds the losses from the tombstones in the journal, which have no data, so that
// a restart does not make them look like deletions. Callers hold mu.
func (v *view) restoreLosses() {
	var lost []*crdt.Record
	v.records.All(func(r *crdt.Record) bool {
		if r.Deleted && r.Session != 0 && !deliberate(r) && v.znodes[r.Path] == nil {
			lost = append(lost, r)
		}
		return true
	})
	slices.SortFunc(lost, func(a, b *crdt.Record) int { return cmp.Compare(a.Clock, b.Clock) })
	for _, r := range lost {
		dir, name := tiers.SplitPath(r.Path)
		if parent := v.znodes[dir]; parent != nil {
			v.losses.Add(dir, tiers.Loss{
				Name: name, Time: time.UnixMilli(int64(r.Clock >> 16)), Siblings: len(parent.rest().kids),
			}, aclOf(r), parent.list())
		}
	}
}

// readLosses serves a WantLosses query. Callers hold mu.
func (v *view) readLosses(path string, caller []tiers.Identity) ([]tiers.Loss, error) {
	var acl *access.List
	if z := v.znodes[path]; z != nil {
		acl = z.list()
	}
	losses, ok := v.losses.List(path, acl, caller)
	if !ok {
		return nil, tiers.ErrNoAuth
	}
	return losses, nil
}

func aclOf(r *crdt.Record) *access.List {
	if r.ACL == nil {
		return openList
	}
	return access.New(r.ACL)
}
