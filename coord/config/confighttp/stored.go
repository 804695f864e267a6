package confighttp

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/internal/versions"
	"github.com/strata-coord/strata/tiers"
)

// storedVersion is a version of a value whose chunks, if it has any, have not been fetched. The
// zero value has empty data.
type storedVersion struct {
	tier     tiers.Tier
	path     string
	revision tiers.Revision // Size is that of the complete value
	raw      []byte         // the value or its manifest; must not be modified
	label    string         // names the value in a diff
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
	return v, nil
}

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
