package eventual

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
	"github.com/strata-coord/strata/tiers/internal/access"
)

// applyOp validates the single operation of txn against the tree and returns the records that
// implement it. acl is the ACL to store. The caller must hold view.mu and commit the records.
func (w *writer) applyOp(
	txn *tiers.Txn, acl []tiers.ACL, res *tiers.Result,
) ([]*crdt.Record, error) {
	session, op, now := txn.Session, &txn.Ops[0], time.Now()
	if op.Kind == tiers.OpCloseSession {
		rs := w.end(session, now)
		if !op.Expired {
			setCause(rs, crdt.Closed)
		}
		return rs, nil
	}
	if w.rejectsSession(session) {
		return nil, tiers.ErrSessionExpired
	}
	if op.Kind == tiers.OpOpenSession {
		if session == 0 || op.Timeout <= 0 || op.Timeout.Milliseconds() > maxTimeout {
			return nil, tiers.ErrBadArguments
		}
		return w.open(session, op.Timeout, now), nil
	}
	if len(op.Data) > maxData {
		return nil, &tiers.TooLargeError{Size: len(op.Data), Limit: maxData}
	}
	if err := cmp.Or(w.t.checkDiskSpace(op), w.t.checkMemory(op)); err != nil {
		return nil, err
	}
	path := op.Path
	if op.Kind == tiers.OpCreate && op.Mode.IsSequential() {
		path = numbered(path, 0, 0)
	}
	if !tiers.ValidPath(path) {
		return nil, tiers.ErrBadArguments
	}
	switch op.Kind {
	case tiers.OpCreate:
		return w.create(txn, acl, path, now, res)
	case tiers.OpDelete:
		return w.delete(txn, now)
	default:
		return w.set(txn, acl, now)
	}
}

// set returns the record for a setData or setACL operation.
func (w *writer) set(txn *tiers.Txn, acl []tiers.ACL, now time.Time) ([]*crdt.Record, error) {
	op := &txn.Ops[0]
	z := w.t.view.znodes[op.Path]
	perm := tiers.PermWrite
	if op.Kind == tiers.OpSetACL {
		perm = tiers.PermAdmin
	}
	switch {
	case z == nil:
		return nil, tiers.ErrNoNode
	case !z.allows(perm, txn.Caller):
		return nil, tiers.ErrNoAuth
	}
	r := w.next(op.Path, now)
	r.Ctime = r.Mtime
	if old := z.record; old != nil {
		r.Created, _ = z.clocks()
		r.Ctime, r.Version, r.ACL, r.Aversion = old.Ctime, old.Version, old.ACL, old.Aversion
		r.Container, r.TTL = old.Container, old.TTL
		r.Session, r.Timeout, r.Host, r.Attached = old.Session, old.Timeout, old.Host, old.Attached
	} else {
		r.ACL = storedACL(z.list().Entries)
	}
	if op.Kind == tiers.OpSetData {
		r.Data = bytes.Clone(op.Data)
		r.Version++
		return []*crdt.Record{r}, nil
	}
	r.Data, r.ACL, r.Aversion = z.data(), acl, r.Aversion+1
	if z.record != nil {
		r.Mtime = z.record.Mtime
		_, r.Changed = z.clocks()
	}
	return []*crdt.Record{r}, nil
}

func (w *writer) delete(txn *tiers.Txn, now time.Time) ([]*crdt.Record, error) {
	v, path := w.t.view, txn.Ops[0].Path
	if v.mounts[path] || path == "/" {
		return nil, tiers.ErrBadArguments
	}
	z, parent := v.znodes[path], v.znodes[tiers.ParentPath(path)]
	switch {
	case parent != nil && !parent.allows(tiers.PermDelete, txn.Caller):
		return nil, tiers.ErrNoAuth
	case z == nil:
		return nil, tiers.ErrNoNode
	case len(z.extra().kids) > 0:
		return nil, tiers.ErrNotEmpty
	}
	return w.endAll(path, now), nil
}

// endAll returns the tombstones that delete path for every owner that has created it. The visible
// record comes last, so that no other owner's record becomes visible while they are committed.
func (w *writer) endAll(path string, now time.Time) (rs []*crdt.Record) {
	shown := w.t.view.znodes[path].record
	end := func(old *crdt.Record) {
		r := w.next(path, now)
		r.Deleted, r.Ended, r.Version, r.Attached = true, old.Session, old.Version, old.Attached
		if old.Whole {
			r.Created, r.Changed = old.Created, old.Changed
		}
		rs = append(rs, r)
	}
	for _, old := range w.t.view.records.On(path) {
		if !old.Deleted && old != shown {
			end(old)
		}
	}
	if shown != nil {
		end(shown)
	}
	return rs
}

// create returns the record for a create operation. For a sequential create, path ends in a
// placeholder number, which create replaces.
func (w *writer) create(
	txn *tiers.Txn, acl []tiers.ACL, path string, now time.Time, res *tiers.Result,
) ([]*crdt.Record, error) {
	op, owner := &txn.Ops[0], w.sessions[txn.Session]
	if op.Mode.IsEphemeral() && owner == nil {
		return nil, tiers.ErrSessionExpired
	}
	if path == "/" {
		return nil, tiers.ErrNodeExists
	}
	w.t.hideEndedAt(path)
	parentPath := tiers.ParentPath(path)
	parent := w.t.view.znodes[parentPath]
	switch {
	case parent == nil:
		return nil, tiers.ErrNoNode
	case !parent.allows(tiers.PermCreate, txn.Caller):
		return nil, tiers.ErrNoAuth
	case !op.Mode.IsSequential() && w.t.view.znodes[path] != nil:
		return nil, tiers.ErrNodeExists
	case parent.record != nil && parent.record.Session != 0:
		return nil, tiers.ErrEphemeral
	}
	if op.Mode.IsSequential() {
		var err error
		if path, err = w.numberedFor(parentPath, op); err != nil {
			return nil, err
		}
	}
	if access.Inherits(op) {
		acl = storedACL(parent.list().Inherited(op.Inherit, txn.Caller))
	}
	r := w.next(path, now)
	r.Data, r.Ctime, r.ACL = bytes.Clone(op.Data), r.Mtime, acl
	r.Container, r.TTL = op.Mode.IsContainer(), op.TTL.Milliseconds()
	if op.Mode.IsEphemeral() {
		r.Epoch = max(r.Epoch, owner.attached)
		r.Clock = max(r.Clock, r.Epoch)
		r.Created, r.Changed = r.Clock, r.Clock
		r.Session, r.Timeout = int64(txn.Session), owner.timeout.Milliseconds()
		r.Host, r.Attached = w.t.origin, owner.attached
	}
	res.Path = path
	return []*crdt.Record{r}, nil
}

// storedACL returns acl as a record stores it, which is nil for the open ACL.
func storedACL(acl []tiers.ACL) []tiers.ACL {
	if slices.Equal(acl, tiers.OpenACL) {
		return nil
	}
	return acl
}
