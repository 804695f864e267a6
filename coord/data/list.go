package data

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// List reads the values of listBatch children at a time. In a directory that needs several batches
// anyway, it starts with firstListBatch, so that a caller who stops after a page reads few others.
const firstListBatch, listBatch = 32, 1024

// listing holds the options of List.
type listing struct {
	values bool
	from   *string // nil without From
}

// WithValues makes [List] also read the value and the Stat of each child.
func WithValues() Option { return func(o *options) { o.values = true } }

// From makes [List] skip the children whose names sort before name, which need not exist. To
// continue after a child, pass its name followed by "\x00".
func From(name string) Option { return func(o *options) { o.from = &name } }

// List yields the direct children of the znode at path, in the byte order of their names. Without
// [WithValues], it sets only their Path. With it, List reads the values as the loop advances, in
// batches of about 4 MiB, so a directory may hold more data than [GetSubtree] can return.
//
// The names come from one read, with the consistency of [Children]. The values are not a snapshot:
// each is read later, with the consistency of [Get], and a child that has been deleted by then is
// skipped. A child that exists during the whole loop is therefore yielded exactly once. For one
// state of all values, use GetSubtree or [Watch].
//
// If the caller may not read a child's value, List yields its Path together with strata.ErrNoAuth,
// and continues. Any other error ends the iteration, including strata.ErrNoNode for a missing
// directory and the error of ctx, so a loop without an error has seen the whole directory.
func List(ctx context.Context, t Tree, path string, opts ...Option) iter.Seq2[Znode, error] {
	return func(yield func(Znode, error) bool) {
		l := lister{tree: t, dir: path, yield: yield}
		if err := l.run(ctx, optionsOf(path, opts...)); err != nil && !errors.Is(err, errStopped) {
			yield(Znode{}, err)
		}
	}
}

// lister holds the state of one iteration of List. Its methods return errStopped once the consumer
// has left its loop.
type lister struct {
	tree  Tree
	dir   string
	yield func(Znode, error) bool
}

func (l *lister) run(ctx context.Context, o options) error {
	if err := o.validate("list", acceptsListing); err != nil {
		return err
	}
	v, err := read(ctx, l.tree, "list", tiers.Query{Path: l.dir, Want: tiers.WantChildren})
	if err != nil {
		return err
	}
	names := v.Children
	if o.from != nil {
		first, _ := slices.BinarySearch(names, *o.from)
		names = names[first:]
	}
	if !o.values {
		return l.yieldNames(ctx, names)
	}

	size := listBatch
	if len(names) > listBatch {
		size = firstListBatch
	}
	for ; len(names) > 0; size = min(8*size, listBatch) {
		n := min(size, len(names))
		if err := l.yieldValues(ctx, names[:n]); err != nil {
			return err
		}
		names = names[n:]
	}
	return nil
}

func (l *lister) yieldNames(ctx context.Context, names []string) error {
	for _, name := range names {
		if err := l.emit(ctx, Znode{Path: join(l.dir, name)}, nil); err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) yieldValues(ctx context.Context, names []string) error {
	parts := make([]tiers.Part, len(names))
	for i, name := range names {
		parts[i] = tiers.Part{Path: join(l.dir, name), Want: tiers.WantData}
	}
	for i, result := range batch.Follow(ctx, l.tree.Tier(), tiers.Query{Parts: parts}) {
		if err := l.yieldValue(ctx, parts[i].Path, &result); err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) yieldValue(ctx context.Context, path string, r *tiers.PartResult) error {
	z, err := Znode{Path: path, Value: bytes.Clone(r.View.Data), Stat: r.View.Stat}, r.Err
	if _, is := large.Size(path, r.View.Data); is {
		z.Value, z.Stat, err = getLarge(ctx, l.tree, path, r.View)
	}
	switch {
	case err == nil:
		return l.emit(ctx, z, nil)
	case errors.Is(err, tiers.ErrNoNode):
		return nil
	case errors.Is(err, tiers.ErrNoAuth):
		return l.emit(ctx, Znode{Path: path}, opError("list", path, err))
	}
	return opError("list", path, err)
}

func (l *lister) emit(ctx context.Context, z Znode, err error) error {
	if ctx.Err() != nil {
		return opError("list", l.dir, ctxerr.Of(ctx))
	}
	if !l.yield(z, err) {
		return errStopped
	}
	return nil
}
