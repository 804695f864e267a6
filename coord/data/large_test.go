package data_test

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/internal/testkit/largetest"
	"github.com/strata-coord/strata/tiers"
)

func TestGetFailsIfChunksStayMissing(t *testing.T) {
	x := largetest.New(t)
	x.Put([]byte("value"))
	x.OnChunk = func(context.Context, *tiers.View) error { return tiers.ErrNoNode }
	if value, _, err := data.Get(t.Context(), x, largetest.Path); !errors.Is(err, large.ErrGone) {
		t.Errorf("Get() = %q, %v, want ErrGone", value, err)
	}
}
