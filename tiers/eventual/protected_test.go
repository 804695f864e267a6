package eventual

import (
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// A parent that one member deletes while another creates a child remains as an implicit parent.
func TestImplicitParentIsProtectedByItsAncestor(t *testing.T) {
	tier, err := Open(Config{Name: "one", Identity: [16]byte{1}, Bind: "127.0.0.1:0",
		Mounts: []string{"/services"}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer tier.Close()
	web := tiers.Identity{Scheme: "x509", ID: "CN=web"}
	err = NewImporter(tier).Write([]Imported{
		{Path: "/services", ACL: []tiers.ACL{{Perms: tiers.PermCreate, Who: web}}},
		{Path: "/services/api/a", ACL: tiers.OpenACL},
	})
	if err != nil {
		t.Fatal(err)
	}
	create := tiers.Op{Kind: tiers.OpCreate, Path: "/services/api/b", ACL: tiers.OpenACL,
		Inherit: tiers.InheritOwned}
	remove := tiers.Op{Kind: tiers.OpDelete, Path: "/services/api/a", Version: tiers.AnyVersion}
	set := tiers.Op{Kind: tiers.OpSetData, Path: "/services/api", Version: tiers.AnyVersion}
	for _, op := range []tiers.Op{create, remove, set} {
		txn := tiers.Txn{Ops: []tiers.Op{op}}
		if _, err := tiers.Do(t.Context(), tier, txn); !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("anonymous %v: %v, want ErrNoAuth", op.Kind, err)
		}
		if _, err := tiers.Do(t.Context(), tiers.As(tier, web), txn); err != nil {
			t.Errorf("%v as web: %v", op.Kind, err)
		}
	}
	want := []tiers.ACL{{Perms: tiers.PermAll &^ tiers.PermAdmin, Who: web}}
	for _, path := range []string{create.Path, set.Path} {
		v, err := tiers.As(tier, web).Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantACL})
		if err != nil || !slices.Equal(v.ACL, want) {
			t.Errorf("ACL of %s = %v, %v, want %v", path, v.ACL, err, want)
		}
	}
}
