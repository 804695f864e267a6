// Package largetest provides an in-memory tree whose values are stored in chunks, and whose reads
// of chunks can be observed and made to fail.
package largetest

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Path is the znode that Put writes.
const Path = "/config/large"

// Tree is a tiers.Provider with a version history.
type Tree struct {
	// OnChunk, if set, is called after each read of a chunk or a list of chunks. It may replace the
	// view, or fail the read. Calls can be concurrent.
	OnChunk func(context.Context, *tiers.View) error
	// ChunkBytes counts the bytes of those reads.
	ChunkBytes atomic.Int64

	t     *testing.T
	store *memtier.Tier
}

// New returns an empty tree, which is closed when the test ends.
func New(t *testing.T) *Tree {
	contract := memtier.Full
	contract.Tier = "readonly"
	contract.Linearizable = false
	store := memtier.New(memtier.Options{Contract: contract, Histories: 100})
	t.Cleanup(func() { store.Close() })
	return &Tree{t: t, store: store}
}

// Put stores value in chunks, whatever its size. It bypasses OnChunk.
func (x *Tree) Put(value []byte) {
	x.t.Helper()
	_, err := large.Put(x.t.Context(), x.store, large.Write{Path: Path, Value: value, Version: tiers.AnyVersion})
	if err != nil {
		x.t.Fatalf("put %d bytes: %v", len(value), err)
	}
}

// Tier implements tiers.Provider.
func (x *Tree) Tier() tiers.Tier { return observed{x.store, x} }

type observed struct {
	*memtier.Tier
	tree *Tree
}

func (o observed) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := o.Tier.Read(ctx, q)
	if err != nil || q.Want != tiers.WantData || !tiers.AtOrBelow(q.Path, tiers.PiecesPath) {
		return v, err
	}
	o.tree.ChunkBytes.Add(int64(len(v.Data)))
	if o.tree.OnChunk != nil {
		err = o.tree.OnChunk(ctx, &v)
	}
	return v, err
}

// Random returns incompressible data that depends only on its size.
func Random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // cannot fail
	return b
}
