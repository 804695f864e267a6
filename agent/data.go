package agent

import (
	"context"
	"iter"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// Get returns the value and metadata of the znode at path. It is shorthand for [data.Get].
func (a *Agent) Get(ctx context.Context, path string) ([]byte, tiers.Stat, error) {
	return data.Get(ctx, a, path)
}

// Put sets the value of the znode at path, creating the znode and its parents if necessary. It is
// shorthand for [data.Put].
func (a *Agent) Put(
	ctx context.Context, path string, value []byte, opts ...data.Option,
) (tiers.Stat, error) {
	return data.Put(ctx, a, path, value, opts...)
}

// Delete deletes the znode at path and, with [data.Recursive], its descendants. It is shorthand for
// [data.Delete].
func (a *Agent) Delete(ctx context.Context, path string, opts ...data.Option) error {
	return data.Delete(ctx, a, path, opts...)
}

// Children returns the names of the direct children of path. It is shorthand for [data.Children].
func (a *Agent) Children(ctx context.Context, path string) ([]string, error) {
	return data.Children(ctx, a, path)
}

// Watch yields the current state of the znode at path and its children, followed by each change.
// With [data.Recursive], it covers all descendants. See [data.Watch] for details. When the agent
// closes, the sequence ends with strata.ErrClosed.
func (a *Agent) Watch(
	ctx context.Context, path string, opts ...data.Option,
) iter.Seq2[data.Event, error] {
	return data.Watch(ctx, a, path, opts...)
}
