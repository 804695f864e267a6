package large

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/tiers"
)

// Stage writes the pieces of a value, and returns what makes it that of the znode at w.Path, in a
// txn that also has the ops of Needs. Until then, the znode stays as it is. If no txn comes, the
// pieces go after ten minutes. Missing parents are created unless w.SkipParents is set.
// Errors: those of Put.
func Stage(ctx context.Context, t tiers.Tier, w Write) (data []byte, err error) {
	if err := w.refusal(ctx, t); err != nil {
		return nil, failure(w.Path, err)
	}
	if w.ACL == nil {
		w.ACL = tiers.OpenACL
	}
	p := &put{Write: w, tier: tiers.As(t, w.Caller...), skipParents: w.SkipParents}
	_, err = p.whole(ctx, func(context.Context) (tiers.Stat, error) {
		data = p.m.Encode(p.Path)
		return tiers.Stat{}, nil
	})
	return data, failure(w.Path, err)
}

// Needs are the ops for a txn that begins to need data, which is for the znode at path. It fails if
// the pieces of a large value are gone. Other data needs none.
func Needs(path string, data []byte) []tiers.Op {
	m, ok := manifest.Read(path, data)
	if !ok {
		return nil
	}
	p := &put{m: m}
	return []tiers.Op{check(listPath(&m)), p.turn()}
}

// staged are the lists of the values that a path is to have in staged releases.
func (c *Collector) staged(path string) (lists []string, err error) {
	releases, err := c.read(stage.ValuesPath, tiers.WantChildren)
	if err != nil {
		return nil, missing(err)
	}
	for _, name := range releases.Children {
		v, err := c.read(stage.ValuePath(name, path), tiers.WantData)
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return nil, err
		}
		lists = append(lists, listOf(path, v.Data))
	}
	return lists, nil
}
