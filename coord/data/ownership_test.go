package data_test

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/tiers"
)

// A member's tree shares its data with the callers in its process, unless this package copies it.
func TestCallerOwnsValuesThatItPassesAndReceives(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		ctx, value := t.Context(), []byte("1")
		_, _, created := data.Create(ctx, tr, "/t/a", value)
		_, committed := new(data.Txn).Put("/t/b", value).Create("/t/c", value).Commit(ctx, tr)
		clear(value)
		subtree, read := data.GetSubtree(ctx, tr, "/t")
		znodes, done := new(data.Txn).Get("/t/a").Do(ctx, tr)
		if err := errors.Join(created, committed, read, done); err != nil {
			t.Fatal(err)
		}
		for z, err := range data.List(ctx, tr, "/t", data.WithValues()) {
			if err != nil {
				t.Fatal(err)
			}
			znodes = append(znodes, z)
		}
		for _, z := range append(znodes, subtree.Znodes...) {
			clear(z.Value)
		}
		data.Update(ctx, tr, "/t/a", func(value []byte, _ bool) ([]byte, error) {
			clear(value)
			return nil, errors.New("write nothing")
		})
		wantValues(t, tr, "/t", map[string]string{"/t": "", "/t/a": "1", "/t/b": "1", "/t/c": "1"})
	})
}

// outdatedTier answers the first read with a large value whose chunks have been deleted.
type outdatedTier struct {
	tiers.Tier
	answered bool
}

func (o *outdatedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if o.answered {
		return o.Tier.Read(ctx, q)
	}
	o.answered = true
	return tiers.View{Data: (&manifest.Manifest{Size: 1}).Encode(q.Path)}, nil
}

func TestCallerOwnsValueThatReplacedLargeValueDuringGet(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		want := putString(t, tr, "/t", "small")
		value, stat, err := data.Get(t.Context(), memNode{&outdatedTier{Tier: tr.memory}}, "/t")
		if string(value) != "small" || stat != want || err != nil {
			t.Errorf("Get = %q, %+v, %v, want the later value and %+v", value, stat, err, want)
		}
		clear(value)
		wantValues(t, tr, "/t", map[string]string{"/t": "small"})
	})
}
