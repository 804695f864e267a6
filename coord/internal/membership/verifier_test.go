package membership

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/strong"
)

func TestCheckDataDirRejectsReplacedAndWipedDirectories(t *testing.T) {
	registered := []strong.Registered{
		{Name: "a", Identity: [16]byte{1}, Rank: strong.RankRemoved},
		{Name: "a", Identity: [16]byte{2}},
		{Name: "b", Identity: [16]byte{3}, Rank: strong.RankRemoved},
	}
	for _, tc := range []struct {
		desc, name string
		dir        byte
		fresh      bool
		want       error
	}{
		{"current", "a", 2, false, nil},
		{"just registered", "a", 2, true, nil},
		{"replaced", "a", 1, false, errWrongDataDir},
		{"wiped", "a", 9, true, errWrongDataDir},
		{"newer than the registry", "a", 9, false, nil},
		{"being removed", "b", 3, false, nil},
		{"unregistered founder", "c", 9, true, nil},
	} {
		peer := peernet.Identity{Name: tc.name, Dir: [16]byte{tc.dir}, Fresh: tc.fresh}
		if err := checkDataDir(registered, peer); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.desc, err, tc.want)
		}
	}
}
