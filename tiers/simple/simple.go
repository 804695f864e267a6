// Package simple builds a custom tier from any key-value store, such as a map, a directory or a
// database table.
//
// Implement the three methods of [Store] and pass it to [New]. The resulting [Tier] adds path
// validation, versions, sequential names, watches and ordering. Use it like any other tier, either
// standalone or mounted in a [tiers.Router]; package zkcompat can serve it to ZooKeeper clients.
// Test your store with the conformance suite in package tiertest.
//
// Every create and delete rewrites the parent znode, including the names of all its children, so
// the tier suits thousands of children per znode but not millions.
//
// The tier does not support ephemeral znodes, ACLs or multi-operation transactions. It is not
// replicated: if several members of a cluster mount one, each has a separate tree. For more
// features, implement [tiers.Tier] directly and embed [Watches].
package simple

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// Store is the storage backend of a [Tier]. It stores znodes by path. All paths are valid according
// to [tiers.ValidPath]: they start with a slash and have no "." or ".." components.
//
// Get may be called concurrently with itself. Set and Delete are never called concurrently with any
// other method. The tier's callers wait for these calls, so they must not block indefinitely. Only
// the Tier may modify the stored data.
type Store interface {
	// Get returns the znode stored at path, or [tiers.ErrNoNode] if there is none. Other errors are
	// passed on to the tier's caller.
	Get(path string) (Znode, error)
	// Set stores z at path, replacing any existing znode.
	Set(path string, z Znode) error
	// Delete removes the znode stored at path.
	Delete(path string) error
}

// Znode is the stored form of a znode. Its slices must not be modified after it has been passed to
// or returned from a [Store].
type Znode struct {
	Data     []byte // nil is ZooKeeper's null, distinct from empty
	Stat     tiers.Stat
	Children []string // the names of the children, sorted
}

// Tier is a [tiers.Tier] backed by a [Store]. Its methods are safe for concurrent use.
type Tier struct {
	Watches
	name, prefix string

	// mu is held exclusively while a write is applied and its events are delivered, and is shared
	// by reads while they set watches.
	mu    sync.RWMutex
	store Store      // guarded by mu
	last  tiers.Zxid // the highest zxid issued since startup; guarded by mu
}

var _ tiers.Tier = (*Tier)(nil)

// New returns a tier that serves prefix and the paths below it from store. Use "/" as the prefix
// for a standalone tier. name identifies the tier in its contract and in errors. New creates prefix
// and its ancestors if necessary, and they cannot be deleted. It fails if prefix is not a valid
// path or if store returns an error.
func New(name, prefix string, store Store) (*Tier, error) {
	if !tiers.ValidPath(prefix) {
		return nil, fmt.Errorf("simple: tier %s: prefix %q is not a valid path", name, prefix)
	}
	t := &Tier{Watches: NewWatches(), name: name, prefix: prefix, store: store}
	if err := t.mount(prefix); err != nil {
		return nil, fmt.Errorf("simple: tier %s: prepare %s: %w", name, prefix, err)
	}
	return t, nil
}

// mount creates path and any missing ancestors.
func (t *Tier) mount(path string) error {
	switch _, err := t.store.Get(path); {
	case !errors.Is(err, tiers.ErrNoNode):
		return err
	case path == "/":
		return t.store.Set(path, Znode{})
	}
	if err := t.mount(tiers.ParentPath(path)); err != nil {
		return err
	}
	return t.create(&tiers.Op{Path: path}, new(tiers.Result))
}

// Contract returns the tier's contract, which is the same for every path.
func (t *Tier) Contract(string) tiers.Contract {
	return tiers.Contract{
		Tier: t.name, Linearizable: true, Conditional: true, Sequential: true,
		MinorityWritable: true,
	}
}

// Touch does nothing, because this tier has no ephemeral znodes.
func (t *Tier) Touch(tiers.SessionID) {}

// Read executes q against the store. It ignores q.AtLeast, because the tier has no replicated
// commit order to wait for.
func (t *Tier) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if q.Want == tiers.WantSubtree {
		var v tiers.View
		err := q.ReadSubtree(&v, t.readZnode)
		return v, err
	}
	return t.readZnode(q)
}

// AddWatch implements [tiers.Tier].
func (t *Tier) AddWatch(path string, scope tiers.Scope, to tiers.Watcher) error {
	if watch.NeedsZnode(path, scope) {
		t.mu.RLock()
		defer t.mu.RUnlock()
		if err := t.checkDeepWatch(path); err != nil {
			return err
		}
	}
	return t.Watches.AddWatch(path, scope, to)
}

// checkDeepWatch refuses a deep watch if its znode is missing. The caller must hold t.mu.
func (t *Tier) checkDeepWatch(path string) error {
	if _, err := t.read(&tiers.Query{Path: path}); errors.Is(err, tiers.ErrNoNode) {
		return &tiers.OpError{Op: "watch", Path: path, Err: watch.ErrTooDeep}
	}
	return nil
}

// readZnode executes a query for a single znode. The caller must hold t.mu.
func (t *Tier) readZnode(q tiers.Query) (tiers.View, error) {
	if watch.QueryNeedsZnode(&q) {
		if err := t.checkDeepWatch(q.Path); err != nil {
			return tiers.View{}, err
		}
	}
	v, err := t.read(&q)
	t.Arm(&q, &v, err)
	if err != nil {
		return v, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	return v, nil
}

func (t *Tier) read(q *tiers.Query) (v tiers.View, err error) {
	if q.Want == tiers.WantNothing || q.Want == tiers.WantEphemerals {
		return v, nil
	}
	path := q.Path
	if path == "" {
		path = "/"
	}
	z, err := t.get(path)
	if err != nil {
		return v, err
	}
	v.Stat = z.Stat
	switch q.Want {
	case tiers.WantData:
		v.Data = z.Data
	case tiers.WantChildren:
		v.Children = z.Children
	case tiers.WantACL:
		v.ACL = tiers.OpenACL
	case tiers.WantDescendants:
		v.Count, err = t.descendants(path, &z)
	}
	return v, err
}

func (t *Tier) get(path string) (Znode, error) {
	if !tiers.ValidPath(path) {
		return Znode{}, tiers.ErrNoNode
	}
	return t.store.Get(path)
}

func (t *Tier) descendants(path string, z *Znode) (n int32, err error) {
	for _, name := range z.Children {
		below := join(path, name)
		child, err := t.store.Get(below)
		if err != nil {
			return 0, err
		}
		more, err := t.descendants(below, &child)
		if err != nil {
			return 0, err
		}
		n += 1 + more
	}
	return n, nil
}

func join(parent, name string) string {
	if parent == "/" {
		return "/" + name
	}
	return parent + "/" + name
}

// Follow implements [tiers.Tier]. It performs the read as soon as the preceding request has
// completed, which is immediately if that request went to this tier.
func (t *Tier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	return tiers.FollowAnswered(ctx, t, q, after)
}

// Submit applies or rejects txn synchronously, so the returned Pending is already complete.
func (t *Tier) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	c := t.Contract("")
	if i, err := c.Refusal(&txn); err != nil {
		rs := tiers.FailedResults(len(txn.Ops), i, err)
		return tiers.Completed(tiers.Receipt{Results: rs}, err)
	}
	r := tiers.Receipt{Results: make([]tiers.Result, len(txn.Ops))}
	if len(txn.Ops) == 0 {
		return tiers.Completed(r, nil)
	}
	op, res := &txn.Ops[0], &r.Results[0]
	t.mu.Lock()
	err := t.apply(op, res)
	r.Seq = t.Seq()
	t.mu.Unlock()
	if err != nil {
		err = &tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: err}
		*res = tiers.Result{Err: err}
	}
	return tiers.Completed(r, err)
}

// MaxData is the maximum size of a znode's data, in bytes.
const MaxData = 4 << 20

func (t *Tier) apply(op *tiers.Op, res *tiers.Result) error {
	switch {
	case len(op.Data) > MaxData:
		return &tiers.TooLargeError{Size: len(op.Data), Limit: MaxData}
	case len(op.Path) > 2*tiers.MaxDepth && strings.Count(op.Path, "/") > tiers.MaxDepth:
		return fmt.Errorf("%w: the path has more than %d levels",
			tiers.ErrBadArguments, tiers.MaxDepth)
	}
	switch op.Kind {
	case tiers.OpCreate:
		return t.create(op, res)
	case tiers.OpDelete:
		return t.delete(op)
	case tiers.OpSetData:
		return t.setData(op, res)
	case tiers.OpCheck:
		_, err := t.getChecked(op)
		return err
	}
	return fmt.Errorf("%w: unknown operation %d", tiers.ErrBadArguments, op.Kind)
}
