package eventual

import (
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestImplicitParentFollowsTheReadPermissionsOfItsAncestor(t *testing.T) {
	tier, err := Open(Config{Name: "one", Identity: [16]byte{1}, Bind: "127.0.0.1:0",
		Mounts: []string{"/services"}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer tier.Close()
	const parent = "/services/eu/api"
	web := tiers.Identity{Scheme: "x509", ID: "CN=web"}
	private, importer := []tiers.ACL{{Perms: tiers.PermAll, Who: web}}, tier.Importer()
	write := func(path string, acl []tiers.ACL) error {
		return importer.Write([]Imported{{Path: path, ACL: acl}})
	}
	var previous tiers.Stat
	expect := func(after string, err, want error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", after, err)
		}
		q := tiers.Query{Path: parent, Want: tiers.WantChildren}
		if _, err := tier.Read(t.Context(), q); !errors.Is(err, want) {
			t.Errorf("anonymous listing after %s = %v, want %v", after, err, want)
		}
		// Caches compare only the Stat.
		v, err := tiers.As(tier, web).Read(t.Context(), q)
		if err != nil || v.Stat == previous {
			t.Errorf("listing as web after %s = %+v, %v, want a new Stat", after, v.Stat, err)
		}
		previous = v.Stat
	}
	expect("creating the child",
		errors.Join(write("/services", private), write(parent+"/a", private)), tiers.ErrNoAuth)
	expect("opening the ancestor", write("/services", tiers.OpenACL), nil)
	expect("protecting the ancestor", write("/services", private), tiers.ErrNoAuth)
	expect("adding a mount point", tier.SetMounts([]string{"/services", "/services/eu"}), nil)
	expect("removing the mount point", tier.SetMounts([]string{"/services"}), tiers.ErrNoAuth)
	expect("creating the parent", write(parent, tiers.OpenACL), nil)
	importer.Clear(func(path string) bool { return path == parent })
	expect("deleting the parent", nil, tiers.ErrNoAuth)
}

// A parent that one member deletes while another creates a child remains as an implicit parent.
func TestImplicitParentIsProtectedByItsAncestor(t *testing.T) {
	tier, err := Open(Config{Name: "one", Identity: [16]byte{1}, Bind: "127.0.0.1:0",
		Mounts: []string{"/services"}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer tier.Close()
	web := tiers.Identity{Scheme: "x509", ID: "CN=web"}
	err = tier.Importer().Write([]Imported{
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
