package data

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// Znode is a znode's path, value and metadata. The caller may modify Value.
type Znode struct {
	Path  string
	Value []byte
	Stat  tiers.Stat
}

// Exists reports whether z describes a znode. It is false for the zero Znode, which [Txn.Get]
// returns for a missing one.
func (z Znode) Exists() bool { return z.Path != "" }

// Name returns the last element of the znode's path.
func (z Znode) Name() string {
	_, name := tiers.SplitPath(z.Path)
	return name
}

// Subtree is a consistent snapshot of a znode and its descendants.
type Subtree struct {
	// Zxid is the revision of the snapshot: it reflects exactly the transactions up to this one.
	// It is 0 on an eventual route and in a custom tier, which have no cluster-wide order.
	Zxid tiers.Zxid
	// Znodes starts with the subtree's root, and is in depth-first order with siblings sorted by
	// name.
	Znodes []Znode
	// Hidden is the number of znodes that were skipped because their ACLs deny reading, not
	// counting their descendants.
	Hidden int
}

// GetSubtree reads the znode at path and all its descendants, with their values, at one revision.
// It never shows part of a transaction, and concurrent writes do not make it retry.
//
// On strong and readonly routes, it returns the latest committed state, and so needs a quorum. On
// an eventual route, it returns one state of a member's replica. It fails with strata.ErrContract
// if the subtree spans both, or if the tier does not support it.
//
// Descendants that the caller may not read are skipped with their subtrees; see Subtree.Hidden. If
// path itself is unreadable, GetSubtree fails with strata.ErrNoAuth.
//
// It fails with strata.ErrTooLarge if the subtree has more than 131,072 znodes or 32 MiB of paths
// and values. Large values do not count toward that size, and may total 256 MiB.
func GetSubtree(ctx context.Context, t Tree, path string) (Subtree, error) {
	const what = "get subtree"
	if err := checkPath(what, path); err != nil {
		return Subtree{}, err
	}
	for attempt := 1; ; attempt++ {
		s, err := readSubtree(ctx, t.Tier(), path)
		if err == nil {
			err = loadValues(ctx, t.Tier(), s.Znodes)
		}
		if err == nil {
			return s, nil
		}
		// The chunks of a replaced value remain for ten minutes, so only a stalled read retries.
		if !errors.Is(err, large.ErrGone) || attempt == maxLargeReads {
			return Subtree{}, opError(what, path, err)
		}
	}
}

// readSubtree returns the subtree with the raw, shared data of its znodes.
func readSubtree(ctx context.Context, t tiers.Tier, path string) (s Subtree, err error) {
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantSubtree, Fresh: true})
	contract := t.Contract(path)
	// The path is valid, so ErrBadArguments means that the tier does not know the query.
	if errors.Is(err, tiers.ErrBadArguments) ||
		err == nil && (len(v.Parts) == 0 || len(v.Parts) != len(v.Children)) {
		err = &tiers.ContractError{
			Tier: contract.Tier, Path: path, What: "reading a subtree",
			Hint: "route the path to a built-in tier",
		}
	}
	if err != nil {
		return s, err
	}
	if contract.ReplicatedZxids {
		s.Zxid = v.Zxid
	}
	s.Znodes = make([]Znode, 0, len(v.Parts))
	for i := range v.Parts {
		switch p := &v.Parts[i]; {
		case errors.Is(p.Err, tiers.ErrNoAuth):
			s.Hidden++
		case p.Err != nil:
			return s, p.Err
		default:
			s.Znodes = append(s.Znodes, Znode{v.Children[i], p.View.Data, p.View.Stat})
		}
	}
	return s, nil
}
