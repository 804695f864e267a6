package sessions

import (
	"iter"
	"math/bits"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// MaxTrees is the maximum number of tiers with ephemeral znodes that a Manager supports, besides
// the replicated tree.
const MaxTrees = 63

// Tree describes a non-replicated tree in which sessions can own ephemeral znodes, such as the
// eventual tier or a custom tier.
//
// A session is opened in the tree with tiers.OpOpenSession before its first ephemeral create, and
// again on each member that it moves to. The tree receives the session's heartbeats through
// Tier.Touch, and its end through tiers.OpCloseSession.
type Tree struct {
	Name string // used in log messages
	// Tier stores the tree. Routes may also reach the tree through other tiers that wrap this one.
	Tier tiers.Tier
	// Required makes an attach wait until the tier has taken over the session, which must involve
	// only local work. Other tiers are not awaited, so that their failures do not affect the
	// remaining trees. A tier that is not Required must expire sessions itself, in case their
	// member crashes. It is given twice the session timeout, so that it never expires a session
	// before the cluster does.
	Required bool

	bit trees
}

// timeout returns the timeout to pass to the tier for a session whose timeout is d.
func (t *Tree) timeout(d time.Duration) time.Duration {
	if t.Required {
		return d
	}
	return 2 * d
}

// trees is a bit set of trees. Bit 0 is the replicated tree, and bit i+1 is knownTrees.trees[i].
type trees uint64

// replicated is the bit of the Raft-replicated tree.
const replicated trees = 1

func (s trees) has(t trees) bool { return s&t != 0 }

// index returns the position in knownTrees.trees of the lowest tree in s.
func (s trees) index() int { return bits.TrailingZeros64(uint64(s)) - 1 }

// Router is the subset of tiers.Router that the session table uses.
type Router interface {
	tiers.Tier
	// Route returns the longest route prefix that matches path, and that route's tier.
	Route(path string) (prefix string, t tiers.Tier)
}

// knownTrees is the immutable set of trees in which sessions can own ephemeral znodes.
type knownTrees struct {
	log      Replicated
	trees    []*Tree // the non-replicated trees from Config.Trees
	all      trees   // the bits of all non-replicated trees
	required trees   // the bits of the Required trees
}

// newKnownTrees assigns a bit to each of the first MaxTrees trees in ts.
func newKnownTrees(log Replicated, ts []Tree) knownTrees {
	k := knownTrees{log: log}
	for i, t := range ts[:min(len(ts), MaxTrees)] {
		t.Tier = tiers.TreeOf(t.Tier)
		t.bit = 1 << (i + 1)
		k.trees = append(k.trees, &t)
		k.all |= t.bit
		if t.Required {
			k.required |= t.bit
		}
	}
	return k
}

// bitOf returns the bit that represents t's znode store in a set of type trees, or 0 if that store
// is unknown.
func (k *knownTrees) bitOf(t tiers.Tier) trees {
	t = tiers.TreeOf(t)
	if t == tiers.TreeOf(k.log) {
		return replicated
	}
	for _, x := range k.trees {
		if x.Tier == t {
			return x.bit
		}
	}
	return 0
}

// others iterates over the non-replicated trees in the given set.
func (k *knownTrees) others(in trees) iter.Seq[*Tree] {
	return func(yield func(*Tree) bool) {
		for rest := in &^ replicated; rest != 0; rest &= rest - 1 {
			if !yield(k.trees[rest.index()]) {
				return
			}
		}
	}
}

// touch forwards a session's heartbeat to the trees in which the session is open.
func (k *knownTrees) touch(id tiers.SessionID, opened trees) {
	if opened.has(replicated) {
		k.log.Touch(id)
	}
	for t := range k.others(opened) {
		t.Tier.Touch(id)
	}
}
