package simple

import (
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Creating or deleting a znode takes two store calls. A create stores the child before updating the
// parent, and a delete updates the parent first. A crash in between therefore never leaves a listed
// child without a znode. It can leave an orphaned znode, which a later create overwrites.

func (t *Tier) create(op *tiers.Op, res *tiers.Result) error {
	path := op.Path
	if op.Mode < tiers.Persistent || op.Mode > tiers.ContainerSequential {
		return fmt.Errorf("%w: unknown create mode %d", tiers.ErrBadArguments, op.Mode)
	}
	up, name := tiers.SplitPath(path)
	parent, err := t.get(up)
	if err == nil && op.Mode.IsSequential() {
		// Each create and each delete adds one to Cversion, so this is the number of creates so
		// far.
		name += fmt.Sprintf("%010d", (parent.Stat.Cversion+parent.Stat.NumChildren)/2)
		path = join(up, name)
	}
	at, found := slices.BinarySearch(parent.Children, name)
	switch {
	case !tiers.ValidPath(path):
		return tiers.ErrBadArguments
	case err != nil:
		return err
	case found || path == "/":
		return tiers.ErrNodeExists
	}
	z := Znode{Data: op.Data}
	now, zxid := t.now()
	z.Stat = tiers.Stat{
		Czxid:      zxid,
		Mzxid:      zxid,
		Pzxid:      zxid,
		Ctime:      now,
		Mtime:      now,
		DataLength: int32(len(op.Data)),
	}
	if err := t.store.Set(path, z); err != nil {
		return err
	}
	parent.Children = slices.Insert(slices.Clip(parent.Children), at, name)
	if err := t.storeParent(up, parent, zxid); err != nil {
		return err
	}
	*res = tiers.Result{Path: path, Stat: z.Stat}
	t.Fire(tiers.Event{Type: tiers.NodeCreated, Path: path, ACL: tiers.OpenACL, Data: z.Data})
	t.Fire(tiers.Event{Type: tiers.NodeChildrenChanged, Path: up, ACL: tiers.OpenACL})
	return nil
}

func (t *Tier) delete(op *tiers.Op) error {
	if tiers.AtOrBelow(t.prefix, op.Path) {
		return fmt.Errorf("%w: cannot delete the tier's mount point or its ancestors",
			tiers.ErrBadArguments)
	}
	z, err := t.getChecked(op)
	switch {
	case err != nil:
		return err
	case len(z.Children) > 0:
		return tiers.ErrNotEmpty
	}
	up, name := tiers.SplitPath(op.Path)
	parent, err := t.store.Get(up)
	if err != nil {
		return err
	}
	if at, found := slices.BinarySearch(parent.Children, name); found {
		parent.Children = slices.Delete(slices.Clone(parent.Children), at, at+1)
		_, zxid := t.now()
		if err := t.storeParent(up, parent, zxid); err != nil {
			return err
		}
	}
	if err := t.store.Delete(op.Path); err != nil {
		return err
	}
	t.Fire(tiers.Event{Type: tiers.NodeDeleted, Path: op.Path, ACL: tiers.OpenACL})
	t.Fire(tiers.Event{Type: tiers.NodeChildrenChanged, Path: up, ACL: tiers.OpenACL})
	return nil
}

func (t *Tier) setData(op *tiers.Op, res *tiers.Result) error {
	z, err := t.getChecked(op)
	if err != nil {
		return err
	}
	z.Data = op.Data
	z.Stat.Mtime, z.Stat.Mzxid = t.now()
	z.Stat.Version++
	z.Stat.DataLength = int32(len(op.Data))
	if err := t.store.Set(op.Path, z); err != nil {
		return err
	}
	*res = tiers.Result{Stat: z.Stat}
	t.Fire(tiers.Event{
		Type: tiers.NodeDataChanged, Path: op.Path, ACL: tiers.OpenACL, Data: z.Data,
	})
	return nil
}

// getChecked returns the znode at op.Path, or ErrBadVersion if it does not have the version that op
// expects.
func (t *Tier) getChecked(op *tiers.Op) (Znode, error) {
	if !tiers.ValidPath(op.Path) {
		return Znode{}, tiers.ErrBadArguments
	}
	z, err := t.store.Get(op.Path)
	if err == nil && op.Version != tiers.AnyVersion && op.Version != z.Stat.Version {
		err = tiers.ErrBadVersion
	}
	return z, err
}

// storeParent updates the Stat of a parent whose child list has changed, and stores it.
func (t *Tier) storeParent(path string, z Znode, zxid tiers.Zxid) error {
	z.Stat.Pzxid = zxid
	z.Stat.Cversion++
	z.Stat.NumChildren = int32(len(z.Children))
	return t.store.Set(path, z)
}

// now returns the timestamp and the zxid for a change. Zxids are derived from the clock, so that
// they keep increasing across restarts.
func (t *Tier) now() (millis int64, zxid tiers.Zxid) {
	now := time.Now()
	t.last = max(t.last+1, tiers.Zxid(now.UnixMicro()))
	return now.UnixMilli(), t.last
}
