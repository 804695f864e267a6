package data

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// These limit one request of List. A single path or value that exceeds its limit is read by itself.
const (
	listBatchZnodes     = 1024
	listBatchPathBytes  = 64 << 10
	listBatchValueBytes = 4 << 20
)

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
	for len(names) > 0 {
		n := batchLength(min(len(names), listBatchZnodes), listBatchPathBytes,
			func(i int) int { return len(l.dir) + len(names[i]) })
		if o.values {
			err = l.yieldValues(ctx, names[:n])
		} else {
			err = l.yieldNames(ctx, names[:n])
		}
		if err != nil {
			return err
		}
		names = names[n:]
	}
	return nil
}

// batchLength returns how many of n items fit within limit, but at least one.
func batchLength(n, limit int, size func(i int) int) int {
	for i := range n {
		limit -= size(i)
		if limit < 0 {
			return max(i, 1)
		}
	}
	return n
}

func (l *lister) yieldNames(ctx context.Context, names []string) error {
	for _, name := range names {
		if err := l.emit(ctx, Znode{Path: join(l.dir, name)}, nil); err != nil {
			return err
		}
	}
	return nil
}

// yieldValues first reads the sizes of the named children, because members do not limit the size of
// a response with several values.
func (l *lister) yieldValues(ctx context.Context, names []string) error {
	stats, err := l.readChildren(ctx, names, tiers.WantStat)
	if err != nil {
		return err
	}
	for len(names) > 0 {
		n := batchLength(len(names), listBatchValueBytes,
			func(i int) int { return int(stats[i].View.Stat.DataLength) })
		results, err := l.readChildren(ctx, names[:n], tiers.WantData)
		if err != nil {
			return err
		}
		for i := range results {
			if err := l.yieldValue(ctx, join(l.dir, names[i]), &results[i]); err != nil {
				return err
			}
		}
		names, stats = names[n:], stats[n:]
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

// readChildren reads the named children in one round trip. It fails unless each read has succeeded,
// or has found its znode missing or unreadable.
func (l *lister) readChildren(
	ctx context.Context, names []string, want tiers.Want,
) ([]tiers.PartResult, error) {
	parts := make([]tiers.Part, len(names))
	for i, name := range names {
		parts[i] = tiers.Part{Path: join(l.dir, name), Want: want}
	}
	results := make([]tiers.PartResult, len(parts))
	store := func(i int, v tiers.View, err error) { results[i] = tiers.PartResult{View: v, Err: err} }
	_, err := tiers.FollowParts(ctx, l.tree.Tier(), tiers.Query{Parts: parts}, nil, store).Wait(ctx)
	if ctx.Err() != nil { // a canceled read may report an unknown outcome, but nothing was written
		err = ctxerr.Of(ctx)
	}
	for i := 0; err == nil && i < len(results); i++ {
		if e := results[i].Err; !errors.Is(e, tiers.ErrNoNode) && !errors.Is(e, tiers.ErrNoAuth) {
			err = e
		}
	}
	if err != nil {
		return nil, opError("list", l.dir, err)
	}
	return results, nil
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
