package large

import (
	"context"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/tiers"
)

// Stage uploads the chunks of a value and returns its manifest, a small reference to them, without
// modifying the znode at w.Path. To publish the value, write the manifest to that znode in a
// transaction that includes the operations from [Needs]. Otherwise the chunks are deleted after ten
// minutes. Missing parents are left to that transaction, so that it can choose their ACLs. Errors
// are the same as for [Put].
func Stage(ctx context.Context, t tiers.Tier, w Write) (data []byte, err error) {
	if err := w.checkSupported(t); err != nil {
		return nil, opError(w.Path, err)
	}
	p := &put{Write: w, tier: tiers.As(t, w.Caller...), skipParents: true}
	_, err = p.run(ctx, func(context.Context) (tiers.Stat, error) {
		data = p.m.Encode(p.Path)
		return tiers.Stat{}, nil
	})
	return data, opError(w.Path, err)
}

// Needs returns the operations that a transaction must include when it writes a manifest, the
// reference to a large value's chunks. They protect the chunks from garbage collection, and fail
// the transaction if the chunks are already deleted. Needs returns nil if data is an ordinary value
// for the znode at path.
func Needs(path string, data []byte) []tiers.Op {
	m, ok := manifest.Read(path, data)
	if !ok {
		return nil
	}
	return reference(&m)
}
