package release

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/tiers"
)

// minPackedSize is the size of the smallest value that Pack stores in chunks. ZooKeeper clients
// cannot read larger values anyway.
const minPackedSize = 1 << 20

// Pack uploads the plan's large values in chunks and replaces them with manifests, so that the
// release fits into one transaction. Call it with the strata.ErrTooLarge that rejected the release;
// [Plan.Apply] does so automatically. Pack returns that error, wrapped, if no value is large enough
// to chunk, or the error from large.Stage.
func (p *Plan) Pack(ctx context.Context, refused error) error {
	packed := false
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Same() || s.Delete || len(s.Value) < minPackedSize {
			continue
		}
		data, err := large.Stage(ctx, p.tier, large.Write{Path: s.Path, Value: s.Value,
			Version: tiers.AnyVersion, ACL: s.ACL, Caller: p.As, Refused: refused})
		if err != nil {
			return err
		}
		s.Value, packed = data, true
	}
	if !packed {
		return fmt.Errorf("%w: split it into smaller releases", refused)
	}
	return nil
}

// reuseManifest avoids a new upload if the path already holds the step's value in chunks: it
// replaces the value with the manifest that refers to those chunks.
func (s *Step) reuseManifest(ctx context.Context, t tiers.Tier) {
	if size, is := large.Size(s.Path, s.Was); !is || s.Delete || size != int64(len(s.Value)) {
		return
	}
	// A value whose chunks cannot be read counts as different.
	same, err := large.Same(ctx, t, s.Path, s.Was, bytes.NewReader(s.Value), int64(len(s.Value)))
	if err == nil && same {
		s.Value = s.Was
	}
}

// sameContent reports whether two versions of path have the same content. Either may be a
// large-value manifest. A garbage-collected version differs from every other version.
func sameContent(ctx context.Context, t tiers.Tier, path string, a, b []byte) (bool, error) {
	if bytes.Equal(revert.RetireKey(path, a), revert.RetireKey(path, b)) {
		return true, nil
	}
	if _, chunked := large.Size(path, a); !chunked {
		a, b = b, a
	}
	size, chunked := large.Size(path, a)
	if other, both := large.Size(path, b); !chunked || both && other != size {
		return false, nil
	}
	same := false
	value, err := large.Read(ctx, t, path, b, nil)
	if err == nil {
		same, err = large.Same(ctx, t, path, a, bytes.NewReader(value), int64(len(value)))
	}
	if errors.Is(err, large.ErrGone) {
		return false, nil
	}
	return same, err
}
