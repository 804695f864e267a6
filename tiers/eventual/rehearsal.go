package eventual

import (
	"cmp"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/tiers"
)

// rehearsal validates a transaction against the local tree before any record is written.
//
// A committed record has fired watches and cannot be rolled back. The writer therefore first runs
// every operation against an overlay, which holds the effects of the earlier operations. It keeps
// view.mu until it has committed all records, so a transaction is atomic on this member. Other
// members receive the records as independent writes.
//
// A version condition compares with the local replica only, so two members could both accept it.
// It is allowed where that cannot lose a compare-and-swap: on a znode that belongs to the writer,
// because its session owns it or the same transaction has created it, and on the delete of any
// ephemeral znode. Two such deletes have the same effect as one. A restarted instance sends one to
// remove the registration of its previous session.
type rehearsal struct {
	w       *writer
	txn     *tiers.Txn
	overlay map[string]znodeState // nil for a single operation

	acls          acltable.Table // the ACLs in overlay that no znode has yet
	copied        copiedBytes
	ancestorBytes int64 // the footprint of the missing ancestors that were admitted so far
}

// znodeState holds the properties of a znode that decide whether an operation succeeds.
type znodeState struct {
	exists            bool
	implicit          bool // it disappears with its last child
	created           bool // by this transaction
	owner             tiers.SessionID
	acl               *access.List // nil means the open ACL
	version, aversion int32
	children          int
	data              []byte
}

func (s *znodeState) allows(perm tiers.Perm, caller []tiers.Identity) bool {
	return s.acl == nil || s.acl.Allows(perm, caller)
}

// rehearse returns the index and the error of the first operation that would fail. acls has the
// ACL to store for each operation. The caller must hold view.mu.
func (w *writer) rehearse(txn *tiers.Txn, acls [][]tiers.ACL) (int, error) {
	r := rehearsal{w: w, txn: txn}
	if len(txn.Ops) > 1 {
		r.overlay = make(map[string]znodeState)
	}
	for i := range txn.Ops {
		if op := &txn.Ops[i]; op.Kind == tiers.OpCreate {
			w.t.hideEndedAt(op.Path)
		}
	}
	for i := range txn.Ops {
		if err := r.run(&txn.Ops[i], acls[i]); err != nil {
			return i, err
		}
	}
	return 0, nil
}

func (r *rehearsal) lookup(path string) znodeState {
	if s, ok := r.overlay[path]; ok {
		return s
	}
	v := r.w.t.view
	z := v.znodes[path]
	if z == nil {
		return znodeState{}
	}
	s := znodeState{exists: true, acl: z.extra().acl, children: len(z.extra().kids)}
	if x := z.record; x != nil {
		s.owner, s.version, s.aversion = tiers.SessionID(x.Session), x.Version, x.Aversion
		s.data = x.Data
	} else {
		s.implicit = !v.mounts[path] && path != "/"
	}
	return s
}

func (r *rehearsal) run(op *tiers.Op, acl []tiers.ACL) error {
	if len(op.Data) > maxData {
		return &tiers.TooLargeError{Size: len(op.Data), Limit: maxData}
	}
	path := op.Path
	if op.Kind == tiers.OpCreate && op.Mode.IsSequential() {
		path = numbered(path, 0, 0)
	}
	if !tiers.ValidPath(path) {
		return tiers.ErrBadArguments
	}

	acl = r.recordACL(op, path, acl)
	if err := r.checkSpace(*op, acl); err != nil {
		return err
	}

	switch op.Kind {
	case tiers.OpCreate:
		return r.create(op, path, acl)
	case tiers.OpDelete:
		return r.delete(op)
	default:
		return r.update(op, acl)
	}
}

// recordACL returns the ACL in the record that op writes at path. That is the ACL that the operation
// requests, unless it inherits one or keeps the znode's.
func (r *rehearsal) recordACL(op *tiers.Op, path string, requested []tiers.ACL) []tiers.ACL {
	switch {
	case op.Kind == tiers.OpSetData:
		return storedACL(cmp.Or(r.lookup(path).acl, openList).Entries)
	case op.Kind == tiers.OpCreate && access.Inherits(op):
		parent := r.lookup(tiers.ParentPath(path))
		if parent.acl != nil && parent.allows(tiers.PermCreate, r.txn.Caller) {
			return storedACL(parent.acl.Inherited(op.Inherit, r.txn.Caller))
		}
	}
	return requested
}

func (r *rehearsal) checkSpace(op tiers.Op, acl []tiers.ACL) error {
	if op.Kind == tiers.OpCheck {
		return nil
	}
	if r.overlay[op.Path].owner != 0 {
		op.Mode = tiers.Ephemeral // the update of a new registration is as urgent as its create
	}
	unchanged := 0
	if op.Kind == tiers.OpSetACL {
		unchanged = len(r.lookup(op.Path).data)
	}
	return cmp.Or(r.copied.add(acl, unchanged), r.w.t.checkDiskSpace(&op), r.checkMemory(&op, acl))
}

// create validates a create. The path of a sequential znode ends in a placeholder number.
func (r *rehearsal) create(op *tiers.Op, path string, acl []tiers.ACL) error {
	if op.Mode.IsEphemeral() && r.w.sessions[r.txn.Session] == nil {
		return tiers.ErrSessionExpired
	}
	if path == "/" {
		return tiers.ErrNodeExists
	}
	parentPath := tiers.ParentPath(path)
	parent := r.lookup(parentPath)
	switch {
	case !parent.exists, parent.implicit && parent.children == 0:
		return tiers.ErrNoNode
	case !parent.allows(tiers.PermCreate, r.txn.Caller):
		return tiers.ErrNoAuth
	case !op.Mode.IsSequential() && r.lookup(path).exists:
		return tiers.ErrNodeExists
	case parent.owner != 0:
		return tiers.ErrEphemeral
	case r.overlay == nil:
		return nil
	}
	z := znodeState{exists: true, created: true, acl: r.compileACL(acl), data: op.Data}
	if op.Mode.IsEphemeral() {
		z.owner = r.txn.Session
	}
	parent.children++
	r.overlay[path], r.overlay[parentPath] = z, parent
	return nil
}

func (r *rehearsal) delete(op *tiers.Op) error {
	if r.w.t.view.mounts[op.Path] || op.Path == "/" {
		return tiers.ErrBadArguments
	}
	parentPath := tiers.ParentPath(op.Path)
	z, parent := r.lookup(op.Path), r.lookup(parentPath)
	switch {
	case !parent.allows(tiers.PermDelete, r.txn.Caller):
		return tiers.ErrNoAuth
	case !z.exists:
		return tiers.ErrNoNode
	}
	if err := r.checkVersion(op, &z, z.version); err != nil {
		return err
	}
	if z.children > 0 {
		return tiers.ErrNotEmpty
	}
	if r.overlay != nil {
		parent.children--
		r.overlay[op.Path], r.overlay[parentPath] = znodeState{}, parent
	}
	return nil
}

// update validates a setData, setACL or check.
func (r *rehearsal) update(op *tiers.Op, acl []tiers.ACL) error {
	z := r.lookup(op.Path)
	perm, version := tiers.PermRead, &z.version
	switch op.Kind {
	case tiers.OpSetData:
		perm = tiers.PermWrite
	case tiers.OpSetACL:
		perm, version = tiers.PermAdmin, &z.aversion
	default:
	}
	switch {
	case !z.exists:
		return tiers.ErrNoNode
	case !z.allows(perm, r.txn.Caller):
		return tiers.ErrNoAuth
	}
	if err := r.checkVersion(op, &z, *version); err != nil {
		return err
	}
	if r.overlay == nil || op.Kind == tiers.OpCheck {
		return nil
	}
	*version = nextVersion(*version)
	if op.Kind == tiers.OpSetACL {
		z.acl = r.compileACL(acl)
	} else {
		z.data = op.Data
	}
	r.overlay[op.Path] = z
	return nil
}

func (r *rehearsal) checkVersion(op *tiers.Op, z *znodeState, version int32) error {
	allowed := z.created || z.owner != 0 && (z.owner == r.txn.Session || op.Kind == tiers.OpDelete)
	switch {
	case !allowed && op.Kind == tiers.OpCheck:
		return refuse(op, "a version check", strongHint)
	case op.Version == tiers.AnyVersion:
		return nil
	case !allowed:
		return refuse(op, "a conditional "+op.Kind.String(), "use version -1, or "+strongHint)
	case op.Version != version:
		return tiers.ErrBadVersion
	}
	return nil
}

// compileACL compiles a stored ACL. It returns nil for the open ACL.
func (r *rehearsal) compileACL(acl []tiers.ACL) *access.List {
	if list := r.w.t.view.acls.Find(acl); list != nil {
		return list
	}
	return r.acls.Compile(acl)
}
