package protocol

import (
	"testing"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

func TestExclusiveSurvivesEncoding(t *testing.T) {
	for _, want := range []bool{false, true} {
		sent := new(EncodeTxn(&tiers.Txn{Exclusive: want}))
		if got := transmit(t, sent).Decode(nil).Exclusive; got != want {
			t.Errorf("Exclusive = %v, want %v", got, want)
		}
	}
}

func TestTxnOfPreviousReleaseIsExclusive(t *testing.T) {
	fields := []any{1, 0, []Identity{}, []Op{}, "", "", false, false, 0, false} // up to Restart
	b, err := wire.Marshal(fields)
	if err != nil {
		t.Fatal(err)
	}
	var txn Txn
	dec := wire.Decoder(b)
	txn.Code(&dec)
	if err := dec.Err(); err != nil {
		t.Fatal(err)
	}
	if !txn.Decode(nil).Exclusive {
		t.Error("Exclusive = false, want true")
	}
}
