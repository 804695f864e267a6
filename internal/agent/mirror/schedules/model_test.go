package schedules

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

const top = "/s"

// prefixes are the subtrees that mirrors can cache.
var prefixes = [...]string{top, top + "/1"}

// model records every committed state. It is owned by the schedule goroutine.
type model struct {
	*rand.Rand
	tree         *tree.Tree
	number       uint64
	payload      int
	znodes       map[string]tiers.Change // current state
	logs         []writeLog
	largeDirSize int // number of children of largeDir, or 0 if it is unused
}

// largeDir, in some schedules, has more children than fit in one batch.
const largeDir = top + "/crowd"

// writeLog is a totally ordered sequence of commits. The replicated tree has one; the gossip tier
// has one per owner.
type writeLog struct {
	root   string
	states []state
	sums   [len(prefixes)]uint64 // of the last state
}

// state is the result of one commit.
type state struct {
	txn     *tiers.Txn
	changes []tiers.Change // new values of all znodes that may have changed
	at      time.Time      // when it was acknowledged
	zxid    tiers.Zxid
	sums    [len(prefixes)]uint64 // checksum of the log's znodes in each prefix
}

var (
	super  = []tiers.Identity{{Scheme: "super"}}
	origin = tree.Origin{Member: 1, Incarnation: 1}
)

// newModel returns the model of a replicated tree, or of a gossip tier with three owners.
func newModel(r *rand.Rand, gossip bool) *model {
	h := &model{
		Rand: r, tree: tree.New(), znodes: make(map[string]tiers.Change),
		logs: []writeLog{{root: top}},
	}
	ops := []tiers.Op{create(top, "0")}
	if gossip {
		h.logs = []writeLog{{root: top + "/0"}, {root: top + "/1"}, {root: top + "/2"}}
		for _, x := range h.logs {
			ops = append(ops, create(x.root, "0"))
		}
	}
	s, _ := h.apply(ops)
	for i := range h.logs {
		h.add(&h.logs[i], s, h.logs[i].root)
	}
	if gossip {
		h.add(&h.logs[0], s, top) // it never changes
	}
	return h
}

func create(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL}
}

func remove(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

func set(path, data string) tiers.Op {
	return tiers.Op{
		Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: tiers.AnyVersion,
	}
}

// commit commits a random transaction.
func (h *model) commit() {
	x := &h.logs[h.IntN(len(h.logs))]
	ops := h.ops(x.root)
	s, ok := h.apply(ops)
	for !ok {
		ops = h.ops(x.root)
		s, ok = h.apply(ops)
	}
	var paths []string
	for i := range ops {
		for p := ops[i].Path; tiers.AtOrBelow(p, x.root); p = tiers.ParentPath(p) {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	h.add(x, s, slices.Compact(paths)...)
}

// ops returns a random transaction, which may fail. Every write has unique data.
func (h *model) ops(root string) []tiers.Op {
	path := func() string {
		p := root
		for range 1 + h.IntN(2) {
			p += "/" + strconv.Itoa(h.IntN(4))
		}
		return p
	}
	data := func() string {
		h.payload++
		return strconv.Itoa(h.payload)
	}
	if _, exists := h.znodes[root]; !exists {
		return []tiers.Op{create(root, data())}
	}
	switch n := h.IntN(24); {
	case n < 6 && h.largeDirSize > 0:
		return h.bulkOps(data())
	case n < 6:
		return []tiers.Op{create(path(), data())}
	case n < 8:
		p := path()
		return []tiers.Op{create(p, data()), create(p+"/0", data()), set(root, data())}
	case n < 11:
		return []tiers.Op{remove(path())}
	case n < 14:
		op := tiers.Op{Kind: tiers.OpSetACL, Path: path(), Version: tiers.AnyVersion}
		op.ACL = []tiers.ACL{{Perms: tiers.PermRead | tiers.Perm(h.IntN(16))<<1, Who: tiers.Anyone}}
		return []tiers.Op{op}
	case n == 14: // delete and recreate
		p := path()
		return []tiers.Op{remove(p), create(p, data())}
	case n == 15 && h.IntN(3) == 0:
		return h.removal(root)
	case n < 18:
		return []tiers.Op{set(path(), data()), set(path(), data())}
	}
	return []tiers.Op{set(path(), data())}
}

// bulkOps creates largeDir, or updates some of its children.
func (h *model) bulkOps(data string) (ops []tiers.Op) {
	if _, exists := h.znodes[largeDir]; !exists {
		ops = append(ops, create(largeDir, data))
		for i := range h.largeDirSize {
			ops = append(ops, create(largeDir+"/"+strconv.Itoa(i), data))
		}
		return ops
	}
	for i := range 1 + h.IntN(h.largeDirSize)*h.IntN(2) {
		ops = append(ops, set(largeDir+"/"+strconv.Itoa(i), data))
	}
	return ops
}

// removal deletes the subtree at root. In the gossip tier, it keeps root itself.
func (h *model) removal(root string) (ops []tiers.Op) {
	for path := range h.znodes {
		if tiers.AtOrBelow(path, root) && (path != root || root == top) {
			ops = append(ops, remove(path))
		}
	}
	slices.SortFunc(ops, func(a, b tiers.Op) int { return strings.Compare(b.Path, a.Path) })
	return ops
}

// apply commits a transaction and reports whether it succeeded.
func (h *model) apply(ops []tiers.Op) (s state, ok bool) {
	if len(ops) == 0 {
		return s, false
	}
	s.at, s.txn = time.Now(), &tiers.Txn{Caller: super, Ops: ops}
	h.number++
	r, err := h.tree.Apply(s.at.UnixMilli(), origin, h.number, s.txn)
	s.zxid = r.Zxid
	return s, err == nil
}

// add appends s to x, with the current values of paths.
func (h *model) add(x *writeLog, s state, paths ...string) {
	s.changes = make([]tiers.Change, len(paths))
	h.tree.View(func(m feed.Moment) {
		for i, path := range paths {
			s.changes[i].Path = path
			s.changes[i].Deleted = !m.Read(&s.changes[i])
		}
	})
	for i := range s.changes {
		x.replace(h.znodes, &s.changes[i])
	}
	s.sums = x.sums
	x.states = append(x.states, s)
}

// replace applies z to znodes and updates the checksums.
func (x *writeLog) replace(znodes map[string]tiers.Change, z *tiers.Change) {
	old, exists := znodes[z.Path]
	for i, prefix := range prefixes {
		if !tiers.AtOrBelow(z.Path, prefix) {
			continue
		}
		if exists {
			x.sums[i] -= hashZnode(&old)
		}
		if !z.Deleted {
			x.sums[i] += hashZnode(z)
		}
	}
	if delete(znodes, z.Path); !z.Deleted {
		znodes[z.Path] = *z
	}
}

// hashZnode hashes all visible fields of a znode.
func hashZnode(z *tiers.Change) uint64 {
	const prime = 1099511628211
	h := z.Sum()
	for _, b := range z.Data {
		h = (h ^ uint64(b)) * prime
	}
	for _, a := range z.ACL {
		h = (h ^ uint64(a.Perms)) * prime
	}
	return h
}

// logOf returns the index of the write log that owns path.
func (h *model) logOf(path string) int {
	for i := range h.logs[1:] {
		if tiers.AtOrBelow(path, h.logs[i+1].root) {
			return i + 1
		}
	}
	return 0
}

// String lists the current znodes.
func (h *model) String() string { return formatZnodes(h.znodes) }

func formatZnodes(znodes map[string]tiers.Change) (all string) {
	for _, path := range slices.Sorted(maps.Keys(znodes)) {
		z := znodes[path]
		all += fmt.Sprintf(" %s=%s@%d,%d,%d/%d", path, z.Data, z.Stat.Mzxid, z.Stat.Pzxid,
			z.Stat.Aversion, z.Stat.NumChildren)
	}
	return all
}
