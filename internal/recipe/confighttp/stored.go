package confighttp

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/tiers"
)

// storedVersion is a version of a value whose chunks, if it has any, have not been fetched. The
// zero value has empty data.
type storedVersion struct {
	tier     tiers.Tier
	path     string
	revision tiers.Revision // Size is that of the complete value
	raw      []byte         // the value or its manifest; must not be modified
	created  tiers.Zxid     // the Czxid of the znode; set only in a listing
	label    string         // names the value in a diff
	// staleness bounds the age of a version that was read without a quorum, and is otherwise 0.
	staleness time.Duration
}

// openVersion is like config.At, but fetches no chunks.
func (h *Handler) openVersion(ctx context.Context, path string, number int64) (storedVersion, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	view, err := versions.Read(ctx, h.cfg.Node, path, number, nil)
	if err != nil {
		return storedVersion{}, err
	}
	v := storedVersion{tier: h.cfg.Node.Tier(), path: path, revision: view.History[0], raw: view.Data}
	v.revision.Size = completeSize(path, v.raw)
	v.staleness = view.Staleness
	return v, nil
}

// mayHaveHistory reports whether a history could contain the znode at path, which has this Stat.
func mayHaveHistory(t tiers.Tier, path string, stat *tiers.Stat) bool {
	c := t.Contract(path) // empty while an agent does not know the routes
	return stat.EphemeralOwner == 0 && (c.Histories || c.Tier == "")
}

// alignWithZnode gives the current version in a history the Mzxid of its znode, by which a cache
// identifies that version. The two differ if a restore has recreated the znode with the history
// from its backup.
func alignWithZnode(view tiers.View) tiers.View {
	if len(view.History) > 0 && !view.History[0].Deleted && view.Stat.Mzxid != 0 {
		view.History = slices.Clone(view.History)
		view.History[0].Zxid = view.Stat.Mzxid
	}
	return view
}

// metadata returns the JSON form of v without its data.
func (v *storedVersion) metadata() Value {
	return Value{
		Path: v.path, Version: VersionOf(&v.revision), Index: indexOf(&v.revision),
		StalenessMS: stalenessMS(v.staleness),
	}
}

// stalenessMS rounds up, because 0 means that a quorum has confirmed the read.
func stalenessMS(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

// completeSize returns the size of a value, given the value itself or its manifest.
func completeSize(path string, raw []byte) int {
	if size, chunked := large.Size(path, raw); chunked {
		return int(size)
	}
	return len(raw)
}

// read returns the complete value, which the caller must not modify.
func (v *storedVersion) read(ctx context.Context) ([]byte, error) {
	data, err := large.Read(ctx, v.tier, v.path, v.raw, nil)
	return data, versions.ChunkError(v.path, err)
}

// copyTo writes the complete value to w.
func (v *storedVersion) copyTo(ctx context.Context, w io.Writer) error {
	return versions.ChunkError(v.path, large.Copy(ctx, v.tier, v.path, v.raw, w, nil, 0))
}

// whileProgressing calls read, which fetches values before a response starts, and cancels it when
// no chunk has arrived for requestTimeout. A limit on the total time would fail the largest values.
func whileProgressing(ctx context.Context, path string, read func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(requestTimeout, cancel)
	err := read(large.WithProgress(ctx, func(_, _ int64) { timer.Reset(requestTimeout) }))
	if expired := !timer.Stop(); expired && err != nil {
		return fmt.Errorf("read %s: the cluster has returned no chunk for %v: %w", path, requestTimeout, err)
	}
	return err
}
