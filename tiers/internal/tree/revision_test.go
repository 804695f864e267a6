package tree

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestAuthorOmitsLoginWithoutPasswordFromLevel5(t *testing.T) {
	login := tiers.Identity{Scheme: "digest", ID: "secret:5en6G6MezRroT3XKqkdPOmY/BfQ="} // of "secret"
	for level, want := range map[Level]string{Level4: "secret", Level5: "***"} {
		_, who, _ := authorOf(string(appendAuthor(nil, "one", []tiers.Identity{login}, level)))
		if len(who) != 1 || who[0].ID != want {
			t.Errorf("author at level %d = %v, want the ID %q", level, who, want)
		}
	}
}
