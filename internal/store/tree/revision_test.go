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

func TestRevisionKeepsEachFieldWhenPacked(t *testing.T) {
	for name, want := range map[string]revision{
		"numbers":      {number: -1, zxid: 2, at: 3, size: 4},
		"deleted":      {deleted: true},
		"null data":    {null: true},
		"same author":  {author: "next"},
		"other author": {author: "other", note: "note", list: "acl"},
	} {
		if got, _, ok := want.pack(nil, "next").revision("next"); !ok || got != want {
			t.Errorf("%s: unpacked revision = %+v, %v; want %+v", name, got, ok, want)
		}
	}
}
