package coord

import (
	"context"
	"iter"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// Get returns the value and metadata of the znode at path. It is shorthand for [data.Get].
func (n *Node) Get(ctx context.Context, path string) ([]byte, tiers.Stat, error) {
	return data.Get(ctx, n, path)
}

// Put sets the value of the znode at path, creating the znode and its parents if necessary. It is
// shorthand for [data.Put].
func (n *Node) Put(
	ctx context.Context, path string, value []byte, opts ...data.Option,
) (tiers.Stat, error) {
	return data.Put(ctx, n, path, value, opts...)
}

// Delete deletes the znode at path and, with [data.Recursive], its descendants. It is shorthand for
// [data.Delete].
func (n *Node) Delete(ctx context.Context, path string, opts ...data.Option) error {
	return data.Delete(ctx, n, path, opts...)
}

// Children returns the names of the direct children of path. It is shorthand for [data.Children].
func (n *Node) Children(ctx context.Context, path string) ([]string, error) {
	return data.Children(ctx, n, path)
}

// Watch yields the current state of the znode at path and its children, followed by each change.
// With [data.Recursive], it covers all descendants. See [data.Watch] for details. When the node
// closes, the sequence ends with strata.ErrClosed.
func (n *Node) Watch(
	ctx context.Context, path string, opts ...data.Option,
) iter.Seq2[data.Event, error] {
	return data.Watch(ctx, n, path, opts...)
}
