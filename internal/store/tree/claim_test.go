package tree

import (
	"bytes"
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

func openingFor(c sideband.Connection) tiers.Op {
	op := openSessionOp
	op.Data = c.Encode()
	return op
}

func TestSupersededConnectionCannotReattach(t *testing.T) {
	for level, want := range map[Level]error{Level2: nil, Level3: sideband.ErrSuperseded} {
		d := newDriver(t)
		d.Raise(level)
		d.must(7, openingFor(sideband.Connection{ID: 1}))
		first := sideband.Connection{ID: 1, AsOf: d.Zxid()}
		d.must(7, openingFor(first)) // an agent fails over
		second := sideband.Connection{ID: 2, AsOf: d.Zxid()}
		d.must(7, openingFor(sideband.Connection{ID: 2}))
		d.must(7, openSessionOp) // a registration that names no connection keeps the claim

		restored := New()
		if err := restored.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
			t.Fatal(err)
		}
		if got, want := restored.checksum(), d.checksum(); got != want {
			t.Errorf("level %d: restored checksum = %v, want %v", level, got, want)
		}
		d.Tree = restored
		d.must(7, openingFor(second))
		if _, err := d.do(7, openingFor(first)); !errors.Is(err, want) {
			t.Errorf("level %d: reattaching the first connection = %v, want %v", level, err, want)
		}
	}
}

func TestSessionConnectionIDIsStoredOnlyFromFeatureLevel3(t *testing.T) {
	for _, level := range []Level{Level2, Level3} {
		named, unnamed := newDriver(t), newDriver(t)
		named.Raise(level)
		unnamed.Raise(level)
		named.must(7, openingFor(sideband.Connection{ID: 1}))
		unnamed.must(7, openSessionOp)
		sameBytes := bytes.Equal(snapshotOf(t, named.Tree), snapshotOf(t, unnamed.Tree))
		sameSum := named.checksum() == unnamed.checksum()
		if want := level < Level3; sameBytes != want || sameSum != want {
			t.Errorf("level %d: equal snapshots = %v, equal checksums = %v, want %v",
				level, sameBytes, sameSum, want)
		}
	}
}
