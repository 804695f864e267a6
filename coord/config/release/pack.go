package release

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/internal/revert"
	"github.com/strata-coord/strata/tiers"
)

// leastPacked is the length of the shortest value that Pack writes in pieces. ZooKeeper clients
// can't read longer ones in any case.
const leastPacked = 1 << 20

// Pack writes the large values of a release in pieces, where nobody needs them yet. So it fits into
// a txn which has refused it as too large. Errors: refused, if that does not help; those of
// large.Stage.
func (p *Plan) Pack(ctx context.Context, refused error) error {
	packed := false
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Same() || s.Delete || len(s.Value) < leastPacked {
			continue
		}
		data, err := large.Stage(ctx, p.tier, large.Write{Path: s.Path, Value: s.Value,
			Version: tiers.AnyVersion, ACL: s.ACL, Caller: p.As, Refused: refused,
			SkipParents: true})
		if err != nil {
			return err
		}
		s.Value, packed = data, true
	}
	if !packed {
		return fmt.Errorf("%w: make two releases of it", refused)
	}
	return nil
}

// unpacked gives a step the large value that is there, if the new one is the same.
func (s *Step) unpacked(ctx context.Context, t tiers.Tier) {
	if size, is := large.Size(s.Path, s.Was); !is || s.Delete || size != int64(len(s.Value)) {
		return
	}
	// If its pieces are gone, it is another one.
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
