package feed

import (
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// fakeTree is a minimal Tree. It records its transactions in a log that other instances can replay.
type fakeTree struct {
	mu      sync.RWMutex
	history History
	znodes  map[string]tiers.Change
	names   map[string]map[string]bool
	log     *[][]tiers.Change
}

func newFakeTree(log *[][]tiers.Change) *fakeTree {
	t := &fakeTree{znodes: make(map[string]tiers.Change), names: make(map[string]map[string]bool),
		log: log}
	t.znodes["/"] = tiers.Change{Path: "/"}
	return t
}

func (t *fakeTree) View(f func(Moment)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	f(t)
}

func (t *fakeTree) Progress() tiers.Progress { return tiers.Progress{Zxid: tiers.Zxid(t.history.at)} }

func (t *fakeTree) History() *History { return &t.history }

func (t *fakeTree) Read(z *tiers.Change) bool {
	is, ok := t.znodes[z.Path]
	if ok {
		*z = is
	}
	return ok
}

func (t *fakeTree) Children(path string) iter.Seq[string] { return maps.Keys(t.names[path]) }

// follow applies the log up to the given position.
func (t *fakeTree) follow(to int) {
	for int(t.history.at) < to {
		t.apply((*t.log)[t.history.at])
	}
}

// commit appends a transaction to the log and applies it. A change to a missing path creates it.
func (t *fakeTree) commit(txn ...tiers.Change) {
	*t.log = append(*t.log, txn)
	t.apply(txn)
}

func (t *fakeTree) apply(txn []tiers.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := t.history.at + 1
	for _, c := range txn {
		old, exists := t.znodes[c.Path]
		up, name := tiers.SplitPath(c.Path)
		switch {
		case c.Deleted && (!exists || len(t.names[c.Path]) > 0), c.Path != "/" &&
			t.znodes[up].Path == "":
			continue
		case exists:
			t.history.Changed(at, c.Path, access.New(old.ACL))
		default:
			t.history.Created(at, c.Path)
			old.Stat.Czxid = tiers.Zxid(at)
		}
		if c.Deleted {
			delete(t.znodes, c.Path)
		} else {
			c.Stat = old.Stat
			c.Stat.Mzxid, c.Stat.Aversion = tiers.Zxid(at), c.Stat.Aversion+1
			t.znodes[c.Path] = c
		}
		if exists != c.Deleted {
			continue
		}
		parent := t.znodes[up]
		t.history.Changed(at, up, access.New(parent.ACL))
		if t.names[up] == nil {
			t.names[up] = make(map[string]bool)
		}
		if t.names[up][name] = true; c.Deleted {
			delete(t.names[up], name)
		}
		parent.Stat.Pzxid, parent.Stat.NumChildren = tiers.Zxid(at), int32(len(t.names[up]))
		t.znodes[up] = parent
	}
	t.history.Commit(at)
}

// randomTxn returns a random transaction on a small set of paths.
func randomTxn(r *rand.Rand) (txn []tiers.Change) {
	for range 1 + r.IntN(4) {
		path := ""
		for range 1 + r.IntN(3) {
			path += fmt.Sprint("/", r.IntN(6))
		}
		c := tiers.Change{Path: path, Deleted: r.IntN(3) == 0}
		if !c.Deleted {
			c.Data = []byte(strings.Repeat("x", r.IntN(100)))
			switch r.IntN(8) {
			case 0:
				c.ACL = []tiers.ACL{{Perms: tiers.PermRead, Who: ann}}
			case 1:
				c.ACL = []tiers.ACL{{Perms: tiers.PermAll,
					Who: tiers.Identity{Scheme: "digest", ID: "bob:secret"}}}
			}
		}
		txn = append(txn, c)
	}
	return txn
}

var ann = tiers.Identity{Scheme: "x509", ID: "CN=ann"}

func feederOf(t Tree) *Feeder {
	return New(Options{
		Tree: t, Order: func() uint64 { return 7 },
		Fresh: func() (time.Time, bool) { return time.Now(), true },
	})
}
