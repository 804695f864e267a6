package coord

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/boundary"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

func TestEventualBackupsDecodeAtLimits(t *testing.T) {
	for seed := range uint64(50) {
		s := boundary.New(seed)
		want := eventual.Imported{
			Path: "/services/a", Data: boundary.Pick(s, nil, []byte{}, []byte("x")),
			ACL: slices.Repeat([]tiers.ACL{*boundary.Fill[tiers.ACL](s)},
				boundary.Pick(s, 1, tiers.MaxACL)),
			Stat: tiers.Stat{Ctime: s.Int64(), Mtime: s.Int64(), Version: s.Int32(), Aversion: s.Int32()},
			TTL:  boundary.Pick(s, 0, time.Millisecond, tiers.MaxTTL),
		}
		attachment, err := (&eventualBackup{znodes: []eventual.Imported{want}}).encode()
		if err != nil {
			t.Fatalf("seed %d: encode = %v, want nil", seed, err)
		}
		got, err := decodeEventualBackup(attachment)
		if err != nil {
			t.Fatalf("seed %d: decodeEventualBackup = %v, want nil", seed, err)
		}
		if !reflect.DeepEqual(got.znodes, []eventual.Imported{want}) {
			t.Fatalf("seed %d: decoded znodes = %.20v, want %.20v", seed, got.znodes, want)
		}
	}
}
