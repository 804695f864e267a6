package tree

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/store/control"
	"github.com/strata-coord/strata/tiers"
)

// This file implements the operations on znodes. Each one performs its checks in ZooKeeper's order
// (permission before version, for example), because clients depend on which error is reported.

// errSequenceExhausted rejects a sequential create once the parent's counter has reached its
// maximum. ZooKeeper's protocol has no better code for that than NodeExists.
var errSequenceExhausted = fmt.Errorf("%w: the parent znode has no sequence numbers left for sequential children: use another parent, or delete this one and create it again",
	tiers.ErrNodeExists)

// creation describes a create that has passed all checks except quotas and validation rules.
type creation struct {
	path, parentPath string
	parent           state
	list             []tiers.ACL
}

// creatable checks whether a create can succeed, without modifying the tree.
func (a *txnApplier) creatable(op *tiers.Op) (c creation, err error) {
	if err := checkMode(op); err != nil {
		return c, err
	}
	if op.Mode.IsEphemeral() && (a.txn.Session == 0 || a.sessions.get(a.txn.Session) == nil) {
		return c, tiers.ErrSessionExpired
	}
	if c.list, err = wellFormed(op, a.txn.Caller); err != nil {
		return c, err
	}
	c.path, c.parentPath = op.Path, tiers.ParentPath(op.Path)
	there := a.lookup(c.parentPath, &c.parent) != nil
	switch {
	case !there:
		return c, tiers.ErrNoNode
	case !c.parent.acl.Allows(tiers.PermCreate, a.txn.Caller) && !a.isControlRoot(op.Path):
		return c, tiers.ErrNoAuth
	}
	if op.Mode.IsSequential() {
		if c.parent.creates == math.MaxInt32 {
			return c, errSequenceExhausted
		}
		c.path = numbered(op.Path, c.parent.creates)
	}
	switch {
	case !tiers.ValidPath(c.path):
		return c, tiers.ErrBadArguments
	case a.exists(c.path) && !a.leftover(c.path):
		return c, tiers.ErrNodeExists
	case c.parent.kind == ephemeral:
		return c, tiers.ErrEphemeral
	case a.level >= Level8 && c.parent.kids != nil:
		return c, c.parent.kids.census.Admit(op)
	}
	return c, nil
}

func (a *txnApplier) create(op *tiers.Op, r *tiers.Result) error {
	c, err := a.creatable(op)
	if err != nil {
		return err
	}
	path, parentPath := c.path, c.parentPath
	if a.leftover(path) {
		a.deleteZnode(path, a.znode(path), a.z)
		c.parent = *a.znode(parentPath)
	}
	if err := a.checkQuota(path, 1, len(op.Data)); err != nil {
		return err
	}
	if err := a.checkValueWrite(path); err != nil {
		return err
	}

	p := &c.parent
	if p.creates < math.MaxInt32 {
		p.creates = cmp.Or(p.creates+1, 1) // an imported counter may be negative; 0 means no children
	}
	p.pzxid = a.z
	p.implicit = p.implicit && op.Version == tiers.Implicit
	z := state{
		data: op.Data, acl: a.createdACL(op, &c),
		czxid: a.z, mzxid: a.z, pzxid: a.z, ctime: a.at, mtime: a.at,
		implicit: a.createsImplicit(op),
	}
	if a.level >= Level4 {
		z.ctime = control.CreationTime(controlState{a.content}, parentPath, a.at)
		if path == aclinherit.Path {
			z.data = []byte(aclinherit.Confirmation)
		}
	}
	switch {
	case op.Mode.IsEphemeral():
		z.kind, z.owner = ephemeral, a.txn.Session
	case op.Mode.IsContainer():
		z.kind = container
	case op.Mode.IsTTL():
		z.kind, z.ttl = expiring, op.TTL
	}
	a.edit(parentPath, p)
	a.edit(path, &z)
	a.account(path, 1, len(z.data))
	a.recount(path)
	a.event(tiers.NodeCreated, path, &z, a.z)
	a.event(tiers.NodeChildrenChanged, parentPath, p, a.z)
	r.Path, r.Stat = path, z.stat()
	return nil
}

func checkMode(op *tiers.Op) error {
	if op.Mode < tiers.Persistent || op.Mode > tiers.ContainerSequential {
		return fmt.Errorf("%w: create mode %d", tiers.ErrBadArguments, op.Mode)
	}
	if op.Mode.IsTTL() != (op.TTL != 0) ||
		op.TTL < 0 || op.TTL > tiers.MaxTTL || op.TTL%time.Millisecond != 0 {
		return fmt.Errorf("%w: invalid TTL %v for this create mode", tiers.ErrBadArguments, op.TTL)
	}
	return nil
}

// numbered appends the sequence number n to path, zero-padded to ten digits.
func numbered(path string, n int32) string {
	if n < 0 { // the counter overflowed in ZooKeeper before it was imported
		return fmt.Sprintf("%s%010d", path, n)
	}
	b := make([]byte, 0, len(path)+10)
	b = append(b, path...)
	for magnitude := int32(1e9); magnitude > max(n, 1); magnitude /= 10 {
		b = append(b, '0')
	}
	return string(strconv.AppendInt(b, int64(n), 10))
}

// deletable checks whether a delete can succeed, without modifying the tree.
func (a *txnApplier) deletable(op *tiers.Op) (z state, err error) {
	if _, err := wellFormed(op, nil); err != nil {
		return z, err
	}
	parent := a.znode(tiers.ParentPath(op.Path))
	switch {
	case parent == nil:
		return z, tiers.ErrNoNode
	case !parent.acl.Allows(tiers.PermDelete, a.txn.Caller):
		return z, tiers.ErrNoAuth
	}
	there := a.lookup(op.Path, &z) != nil
	switch {
	case !there:
		return z, tiers.ErrNoNode
	case op.Version != tiers.AnyVersion && op.Version != z.version:
		return z, tiers.ErrBadVersion
	case z.kids.len() > 0:
		return z, tiers.ErrNotEmpty
	}
	return z, nil
}

func (a *txnApplier) delete(op *tiers.Op) error {
	z, err := a.deletable(op)
	if err != nil {
		return err
	}
	if err := a.authorizeRuleV1(op.Path); err != nil {
		return err
	}
	a.deleteZnode(op.Path, &z, a.z)
	return nil
}

// target locates the znode that a setData, setACL, check or get op addresses, decodes it into z,
// and checks the caller's permission. For setACL, list is the ACL to store.
func (a *txnApplier) target(
	op *tiers.Op, z *state,
) (at cursor[string, packed], list []tiers.ACL, err error) {
	at = a.znodes.packed.locate(op.Path, a.hint)
	there := at.entry != nil
	if there {
		a.unpack(op.Path, a.znodes.complete(at.key, at.value), z)
	}
	if !there || op.Kind == tiers.OpSetACL { // the path of an existing znode is valid
		if list, err = wellFormed(op, a.txn.Caller); err != nil {
			return at, nil, err
		}
	}
	perm := tiers.PermRead
	switch op.Kind {
	case tiers.OpSetData:
		perm = tiers.PermWrite
	case tiers.OpSetACL:
		perm = tiers.PermAdmin
	default:
	}
	switch {
	case !there:
		return at, nil, tiers.ErrNoNode
	case !z.acl.Allows(perm, a.txn.Caller):
		return at, nil, tiers.ErrNoAuth
	case op.Kind == tiers.OpSetData && op.Path == ConfigPath:
		return at, nil, fmt.Errorf("%w: only a membership change can write this znode",
			tiers.ErrNoAuth)
	}
	return at, list, nil
}

func (a *txnApplier) setData(op *tiers.Op, r *tiers.Result) error {
	var z state
	at, _, err := a.target(op, &z)
	if err != nil {
		return err
	}
	grows := len(op.Data) - len(z.data)
	if err := a.checkQuota(op.Path, 0, grows); err != nil {
		return err
	}
	if op.Version != tiers.AnyVersion && op.Version != z.version {
		return tiers.ErrBadVersion
	}
	if err := a.checkValueWrite(op.Path); err != nil {
		return err
	}
	if a.level >= Level6 && op.Mode.IsTTL() {
		if err := checkMode(op); err != nil {
			return err
		}
		if z.kind == expiring {
			z.ttl = op.TTL
		}
	}
	z.data, z.implicit = op.Data, false
	z.version++
	z.mzxid, z.mtime = a.z, a.at
	path := at.key // retain the tree's string, because op.Path shares memory; see reader.path
	a.editAt(at, &z)
	a.account(path, 0, grows)
	a.event(tiers.NodeDataChanged, path, &z, a.z)
	r.Stat = z.stat()
	return nil
}

func (a *txnApplier) setACL(op *tiers.Op, r *tiers.Result) error {
	var z state
	at, list, err := a.target(op, &z)
	switch {
	case err != nil:
		return err
	case op.Version != tiers.AnyVersion && op.Version != z.aversion:
		return tiers.ErrBadVersion
	}
	z.acl, z.implicit = a.acls.intern(list), false
	z.aversion++
	a.editAt(at, &z)
	r.Stat = z.stat()
	return nil
}
