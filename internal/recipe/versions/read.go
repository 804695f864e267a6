// Package versions reads and compares the versions of a value without holding a large value in
// memory. Packages config and confighttp share it.
package versions

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// Since returns the query for the versions of path from the one that was current at zxid onward.
// The result may have older versions too.
func Since(path string, zxid tiers.Zxid, as ...tiers.Identity) tiers.Query {
	return tiers.Query{Path: path, Want: tiers.WantHistory, Revision: int64(zxid), Caller: as}
}

// Newest is like [Since] for a caller that needs only the first entry of the history.
func Newest(path string, as ...tiers.Identity) tiers.Query { return Since(path, math.MaxInt64, as...) }

// Read reads one version like config.At. For a value that is stored in chunks, it returns the
// manifest that refers to them instead of the content.
func Read(
	ctx context.Context, node tiers.Provider, path string, number int64, as []tiers.Identity,
) (tiers.View, error) {
	v, err := ReadLatest(ctx, node, tiers.Query{
		Path: path, Want: tiers.WantRevision, Revision: number, Caller: as,
	})
	if err == nil && len(v.History) != 1 {
		err = noHistoryError(node, path) // the tier does not support history queries
	}
	return v, err
}

// ReadFresh reads the latest committed state, which needs a quorum.
func ReadFresh(ctx context.Context, node tiers.Provider, q tiers.Query) (tiers.View, error) {
	if err := CheckPath(q.Path); err != nil {
		return tiers.View{}, err
	}
	q.Fresh = true
	return read(ctx, node, q)
}

// ReadLatest is like [ReadFresh], but falls back to [ReadLocal] without a quorum.
func ReadLatest(ctx context.Context, node tiers.Provider, q tiers.Query) (tiers.View, error) {
	v, err := ReadFresh(ctx, node, q)
	if errors.Is(err, tiers.ErrUnavailable) {
		if old, again := ReadLocal(ctx, node, q); again == nil {
			return old, nil
		}
	}
	return v, err
}

// ReadLocal reads the state that the node has, without trying to reach a quorum. On a strong route,
// whose reads are never stale, it fails with tiers.ErrUnavailable. The path must be valid.
func ReadLocal(ctx context.Context, node tiers.Provider, q tiers.Query) (tiers.View, error) {
	if !node.Tier().Contract(q.Path).Linearizable {
		q.Local = true
		v, err := read(ctx, node, q)
		// A starting agent may have learned the route only during the read.
		if !node.Tier().Contract(q.Path).Linearizable {
			return v, err
		}
	}
	return tiers.View{}, fmt.Errorf("read %s: %w: its route is strong, and no quorum is reachable",
		q.Path, tiers.ErrUnavailable)
}

func read(ctx context.Context, node tiers.Provider, q tiers.Query) (tiers.View, error) {
	v, err := node.Tier().Read(ctx, q)
	if errors.Is(err, tiers.ErrNoHistory) {
		err = noHistoryError(node, q.Path)
	}
	return v, err
}

// CheckPath returns tiers.ErrBadArguments, with advice, unless path is valid.
func CheckPath(path string) error {
	if !tiers.ValidPath(path) {
		return fmt.Errorf("%w: %q: %s",
			tiers.ErrBadArguments, path, pathcheck.Advice(path, "/config/limits"))
	}
	return nil
}

// noHistoryError returns tiers.ErrNoHistory together with the command that enables history for
// path.
func noHistoryError(node tiers.Provider, path string) error {
	c := node.Tier().Contract(path)
	top := path // the highest ancestor whose guarantees the command would not change
	for up := tiers.ParentPath(top); up != "/" && node.Tier().Contract(up) == c; up = tiers.ParentPath(up) {
		top = up
	}
	route := fmt.Sprintf("%s=%s", top, c.Tier)
	if c.MaxStaleness > 0 {
		route += fmt.Sprintf(",max-staleness=%v", c.MaxStaleness)
	}
	return fmt.Errorf("%s: %w: enable it with \"strata routes set %s,history=100,history-age=90d --yes\"",
		path, tiers.ErrNoHistory, route)
}

// ChunkError converts the result of fetching a version's chunks. If they were garbage-collected,
// the version is no longer retained.
func ChunkError(path string, err error) error {
	if errors.Is(err, large.ErrGone) {
		return &tiers.OpError{Op: "read", Path: path, Err: tiers.ErrNoRevision}
	}
	return err
}
