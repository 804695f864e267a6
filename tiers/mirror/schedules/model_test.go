package schedules

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/feed"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

const top = "/s"

// prefixes are what mirrors may have a copy of.
var prefixes = [...]string{top, top + "/1"}

// truth is all that was ever committed. It belongs to the goroutine of the schedule.
type truth struct {
	*rand.Rand
	tree    *tree.Tree
	number  uint64
	payload int
	znodes  map[string]tiers.Change // what there is now
	strands []strand
	many    int // znodes below crowd; 0: it is not there
}

// crowd has more znodes than a feed tells at once, in some schedules.
const crowd = top + "/crowd"

// strand is what is written in one order. The replicated tree has one; in the gossip tier each
// owner has its own.
type strand struct {
	root   string
	states []state
	sums   [len(prefixes)]uint64 // of the last state
}

// state is what follows from a commit.
type state struct {
	txn     *tiers.Txn
	changes []tiers.Change // all znodes that it may have changed, as they are then
	at      time.Time      // when it was acknowledged
	zxid    tiers.Zxid
	sums    [len(prefixes)]uint64 // of what the strand then has at and below each prefix
}

var (
	super  = []tiers.Identity{{Scheme: "super"}}
	origin = tree.Origin{Member: 1, Incarnation: 1}
)

// newTruth returns the truth of a replicated tree, or of a gossip tier with three owners.
func newTruth(r *rand.Rand, gossip bool) *truth {
	h := &truth{
		Rand: r, tree: tree.New(), znodes: make(map[string]tiers.Change),
		strands: []strand{{root: top}},
	}
	ops := []tiers.Op{create(top, "0")}
	if gossip {
		h.strands = []strand{{root: top + "/0"}, {root: top + "/1"}, {root: top + "/2"}}
		for _, x := range h.strands {
			ops = append(ops, create(x.root, "0"))
		}
	}
	s, _ := h.apply(ops)
	for i := range h.strands {
		h.add(&h.strands[i], s, h.strands[i].root)
	}
	if gossip {
		h.add(&h.strands[0], s, top) // it never changes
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

// commit commits some txn.
func (h *truth) commit() {
	x := &h.strands[h.IntN(len(h.strands))]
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

// ops are those of some txn, which the tree may refuse. All data is new.
func (h *truth) ops(root string) []tiers.Op {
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
	if _, there := h.znodes[root]; !there {
		return []tiers.Op{create(root, data())}
	}
	switch n := h.IntN(24); {
	case n < 6 && h.many > 0:
		return h.masses(data())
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
	case n == 14: // it goes, and comes again
		p := path()
		return []tiers.Op{remove(p), create(p, data())}
	case n == 15 && h.IntN(3) == 0:
		return h.removal(root)
	case n < 18:
		return []tiers.Op{set(path(), data()), set(path(), data())}
	}
	return []tiers.Op{set(path(), data())}
}

// masses change a part of the crowd, or all of it.
func (h *truth) masses(data string) (ops []tiers.Op) {
	if _, there := h.znodes[crowd]; !there {
		ops = append(ops, create(crowd, data))
		for i := range h.many {
			ops = append(ops, create(crowd+"/"+strconv.Itoa(i), data))
		}
		return ops
	}
	for i := range 1 + h.IntN(h.many)*h.IntN(2) {
		ops = append(ops, set(crowd+"/"+strconv.Itoa(i), data))
	}
	return ops
}

// removal removes all at and below root; in a gossip tier, all below it.
func (h *truth) removal(root string) (ops []tiers.Op) {
	for path := range h.znodes {
		if tiers.AtOrBelow(path, root) && (path != root || root == top) {
			ops = append(ops, remove(path))
		}
	}
	slices.SortFunc(ops, func(a, b tiers.Op) int { return strings.Compare(b.Path, a.Path) })
	return ops
}

// apply commits a txn; false: the tree refuses it.
func (h *truth) apply(ops []tiers.Op) (s state, ok bool) {
	if len(ops) == 0 {
		return s, false
	}
	s.at, s.txn = time.Now(), &tiers.Txn{Caller: super, Ops: ops}
	h.number++
	r, err := h.tree.Apply(s.at.UnixMilli(), origin, h.number, s.txn)
	s.zxid = r.Zxid
	return s, err == nil
}

// add notes what stands at paths of a strand after a commit.
func (h *truth) add(x *strand, s state, paths ...string) {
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

// replace makes z what there is at its path.
func (x *strand) replace(znodes map[string]tiers.Change, z *tiers.Change) {
	old, there := znodes[z.Path]
	for i, prefix := range prefixes {
		if !tiers.AtOrBelow(z.Path, prefix) {
			continue
		}
		if there {
			x.sums[i] -= mark(&old)
		}
		if !z.Deleted {
			x.sums[i] += mark(z)
		}
	}
	if delete(znodes, z.Path); !z.Deleted {
		znodes[z.Path] = *z
	}
}

// mark stands for all of a znode that readers see.
func mark(z *tiers.Change) uint64 {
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

// strandOf is the index of the strand that writes a path.
func (h *truth) strandOf(path string) int {
	for i := range h.strands[1:] {
		if tiers.AtOrBelow(path, h.strands[i+1].root) {
			return i + 1
		}
	}
	return 0
}

// String lists what there is.
func (h *truth) String() string { return list(h.znodes) }

func list(znodes map[string]tiers.Change) (all string) {
	for _, path := range slices.Sorted(maps.Keys(znodes)) {
		z := znodes[path]
		all += fmt.Sprintf(" %s=%s@%d,%d,%d/%d", path, z.Data, z.Stat.Mzxid, z.Stat.Pzxid,
			z.Stat.Aversion, z.Stat.NumChildren)
	}
	return all
}
