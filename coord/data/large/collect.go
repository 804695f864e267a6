package large

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Tree gives the garbage collector access to the znodes on the Raft leader.
type Tree interface {
	// ReadLocal reads the member's local replica, which advances in commit order.
	ReadLocal(q tiers.Query) (tiers.View, error)
	Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending
}

const (
	// grace is how long uploaded chunks are kept while no value refers to them, and therefore how
	// long a writer may stall.
	grace = 10 * time.Minute
	// maxRetainedBytes limits the total uncompressed size of the chunks kept for a znode's current
	// and previous versions.
	maxRetainedBytes = 256 << 20
	// deleteBatchSize is the maximum number of znodes deleted in one transaction.
	deleteBatchSize = 64
)

// Collector garbage-collects unreferenced chunks. It runs on the Raft leader and is not safe for
// concurrent use.
type Collector struct {
	tree Tree
	idle map[string]idle // unreferenced chunk lists, by path
	// versions caches which chunk list each version in a znode's history refers to, by path.
	versions map[string]map[versionID]string
	budget   int // maxRetainedBytes, except in tests
}

// versionID identifies an entry in a znode's version history. It needs both the zxid and the
// version number, because one commit can write several versions, and numbering restarts when a
// history expires.
type versionID struct {
	zxid   tiers.Zxid
	number int64
}

// idle tracks a list of chunks that no value refers to, until it is old enough to be deleted.
type idle struct {
	since time.Time
	there int // number of its chunks that existed at that time
}

// NewCollector returns a Collector for tree.
func NewCollector(tree Tree) *Collector {
	return &Collector{
		tree: tree, idle: make(map[string]idle),
		versions: make(map[string]map[versionID]string), budget: maxRetainedBytes,
	}
}

// Forget discards the Collector's state, so that unreferenced chunks are kept for the full ten
// minutes again. Call it when the member's leadership has been interrupted.
func (c *Collector) Forget() {
	clear(c.idle)
	clear(c.versions)
}

// Collect deletes the chunks that have been unreferenced for long enough, and returns the number of
// deleted znodes. If a value is written during the call, its chunks are left for the next call.
func (c *Collector) Collect(ctx context.Context) (deleted int, err error) {
	stores, err := c.read(tiers.PiecesPath, tiers.WantChildren)
	if err != nil {
		return 0, ignoreNoNode(err)
	}
	// Group the chunk stores by the path whose values they hold, because the size limit applies per
	// path. A path gets a new store whenever its znode is recreated, changes its ACL, or holds a
	// small value between two large ones.
	byPath := make(map[string][]string)
	for _, name := range stores.Children {
		store := tiers.PiecesPath + "/" + name
		if v, err := c.read(store, tiers.WantData); err == nil {
			byPath[string(v.Data)] = append(byPath[string(v.Data)], store)
		} else if ignoreNoNode(err) != nil {
			return 0, err
		}
	}
	maps.DeleteFunc(c.versions, func(path string, _ map[versionID]string) bool {
		return byPath[path] == nil
	})
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		n, failed := c.collectPath(ctx, path, byPath[path])
		deleted, err = deleted+n, cmp.Or(err, failed) // One bad store must not block the others.
		if ctx.Err() != nil || retry.Transient(failed) {
			break
		}
	}
	return deleted, err
}

// collectPath deletes the unreferenced chunks of one path. It reads the chunks before the
// references to them. A reference added in between increments the version of the guard znode
// "turn", which makes the deletion fail.
func (c *Collector) collectPath(
	ctx context.Context, path string, stores []string,
) (deleted int, err error) {
	contents := make([]*content, len(stores))
	lists := make(map[string][]chunk)
	for i, store := range stores {
		if contents[i], err = c.readStore(store); err != nil {
			return 0, err
		} else if contents[i] != nil {
			for name, chunks := range contents[i].lists {
				lists[store+"/"+name] = chunks
			}
		}
	}
	retained, err := c.retainedLists(path, lists)
	if err != nil {
		return 0, err
	}
	for i, x := range contents {
		if x == nil || x.later { // References in a newer format are unknown.
			continue
		}
		n, failed := c.sweep(ctx, stores[i], x, retained)
		deleted += n
		if !errors.Is(failed, tiers.ErrBadVersion) {
			err = cmp.Or(err, failed)
		}
	}
	return deleted, err
}

func ignoreNoNode(err error) error {
	if errors.Is(err, tiers.ErrNoNode) {
		return nil
	}
	return err
}

var super = []tiers.Identity{{Scheme: "super"}}

func (c *Collector) read(path string, want tiers.Want) (tiers.View, error) {
	return c.tree.ReadLocal(tiers.Query{Path: path, Want: want, Caller: super})
}

// content is a snapshot of a chunk store, the znode subtree that holds the chunks of one path.
type content struct {
	turn  int32              // version of the store's turn znode
	known map[string]bool    // names of all children
	lists map[string][]chunk // chunk lists, by znode name
	later bool               // a chunk list uses a newer release's format
}

// readStore lists the chunks and chunk lists below a znode, or returns nil if the znode is not a
// chunk store. It first reads the version of the store's "turn" znode, which writers increment, so
// that deletions based on an outdated listing fail.
func (c *Collector) readStore(store string) (*content, error) {
	turn, err := c.read(store+"/"+turnName, tiers.WantStat)
	if err != nil {
		return nil, ignoreNoNode(err) // without a turn znode, this is not a store
	}
	children, err := c.read(store, tiers.WantChildren)
	if err != nil {
		return nil, ignoreNoNode(err)
	}
	x := &content{
		turn: turn.Stat.Version, known: make(map[string]bool, len(children.Children)),
		lists: make(map[string][]chunk),
	}
	for _, name := range children.Children {
		x.known[name] = true
		if !strings.HasPrefix(name, manifest.ListPrefix) {
			continue
		}
		v, err := c.read(store+"/"+name, tiers.WantData)
		if err != nil {
			return nil, ignoreNoNode(err)
		}
		x.later = x.later || manifest.LaterList(v.Data)
		x.lists[name], _ = manifest.ReadList(v.Data) // an invalid list protects no chunks
	}
	return x, nil
}

// retainedLists returns the paths of the chunk lists to keep for path: those of the current value,
// of values in a rollout, and of as many recent versions as fit the size limit.
func (c *Collector) retainedLists(path string, lists map[string][]chunk) (map[string]bool, error) {
	staged, err := c.staged(path)
	if err != nil {
		return nil, err
	}
	referenced, err := c.references(path)
	if err != nil {
		return nil, err
	}
	retained, counted, size := make(map[string]bool), make(map[name]bool), 0
	for i, list := range referenced {
		for _, p := range lists[list] {
			if !counted[p.Name] {
				counted[p.Name] = true
				size += p.Size
			}
		}
		if i > 0 && size > c.budget {
			break
		}
		retained[list] = true
	}
	for _, list := range staged {
		retained[list] = true
	}
	return retained, nil
}

// sweep deletes the expired chunk lists and unreferenced chunks of one chunk store. It returns
// tiers.ErrBadVersion if a writer has added a reference since the store was read.
func (c *Collector) sweep(
	ctx context.Context, store string, x *content, retained map[string]bool,
) (deleted int, err error) {
	keep, over := make(map[string]bool), []string(nil)
	for name, chunks := range x.lists {
		if retained[store+"/"+name] {
			delete(c.idle, store+"/"+name)
		} else if c.expired(store+"/"+name, chunks, x.known) {
			over = append(over, name)
			continue
		}
		keep[name] = true
		for _, p := range chunks {
			keep[hex.EncodeToString(p.Name[:])] = true
		}
	}
	for name := range x.known {
		if !keep[name] && name != turnName && !strings.HasPrefix(name, manifest.ListPrefix) {
			over = append(over, name)
		}
	}
	if deleted, err = c.delete(ctx, store, over, x.turn); err != nil || len(keep) > 0 {
		return deleted, err
	}
	ops := []tiers.Op{checkTurn(store, x.turn), remove(store + "/" + turnName), remove(store)}
	if err = c.do(ctx, ops); err == nil {
		deleted += 2
	}
	return deleted, err
}

// references returns the chunk lists of the current value and its previous versions, newest first.
func (c *Collector) references(path string) (needed []string, err error) {
	v, err := c.read(path, tiers.WantData)
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	needed = []string{listOf(path, v.Data)}
	h, err := c.read(path, tiers.WantHistory)
	if errors.Is(err, tiers.ErrNoHistory) || errors.Is(err, tiers.ErrContract) ||
		errors.Is(err, tiers.ErrNoNode) {
		delete(c.versions, path)
		return needed, nil
	} else if err != nil {
		return nil, err
	}
	was, is := c.versions[path], make(map[versionID]string, len(h.History))
	for i := range h.History {
		r := &h.History[i]
		id := versionID{r.Zxid, r.Number}
		list, known := was[id]
		if !known && !r.Deleted {
			v, err := c.tree.ReadLocal(tiers.Query{
				Path: path, Want: tiers.WantRevision, Revision: r.Number, Caller: super,
			})
			if err != nil { // the version may have just been dropped from the history
				return nil, err
			}
			list = listOf(path, v.Data)
		}
		is[id], needed = list, append(needed, list)
	}
	c.versions[path] = is
	return needed, nil
}

// listOf returns the path of the znode that lists a large value's chunks, given the value's raw
// znode data. It returns "" for an ordinary value.
func listOf(path string, data []byte) string {
	m, ok := manifest.Read(path, data)
	if !ok {
		return ""
	}
	return listPath(&m)
}

// expired reports whether a chunk list has been unreferenced for long enough to be deleted. The
// wait restarts whenever the number of stored chunks changes, because a writer is still uploading.
func (c *Collector) expired(list string, chunks []chunk, known map[string]bool) bool {
	there := 0
	for _, p := range chunks {
		if known[hex.EncodeToString(p.Name[:])] {
			there++
		}
	}
	x, waits := c.idle[list]
	if !waits || there != x.there {
		c.idle[list] = idle{time.Now(), there}
		return false
	}
	return time.Since(x.since) >= grace
}

// delete deletes the named children of a chunk store in order. It fails if a writer has since added
// a reference, which changes the version of the guard znode "turn".
func (c *Collector) delete(
	ctx context.Context, store string, names []string, turn int32,
) (deleted int, err error) {
	for some := range slices.Chunk(names, deleteBatchSize) {
		ops := []tiers.Op{checkTurn(store, turn)}
		for _, name := range some {
			ops = append(ops, remove(store+"/"+name))
			delete(c.idle, store+"/"+name)
		}
		if err := c.do(ctx, ops); err != nil {
			return deleted, err
		}
		deleted += len(some)
	}
	return deleted, nil
}

func checkTurn(store string, version int32) tiers.Op {
	return tiers.Op{Kind: tiers.OpCheck, Path: store + "/" + turnName, Version: version}
}

func remove(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

func (c *Collector) do(ctx context.Context, ops []tiers.Op) error {
	_, err := c.tree.Submit(ctx, tiers.Txn{Caller: super, Ops: ops}).Wait(ctx)
	return err
}
