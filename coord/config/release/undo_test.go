package release_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const recordsDir = tiers.OwnPath + "/releases/"

var (
	owner      = config.Digest("owner", "password")
	privateACL = []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}
	sharedACL  = []tiers.ACL{privateACL[0], {Perms: tiers.PermRead, Who: config.Digest("app", "p")}}
)

// chunkingTier is an in-memory tier that accepts large values.
type chunkingTier struct{ tiers.Tier }

func (c chunkingTier) Contract(path string) tiers.Contract {
	contract := c.Tier.Contract(path)
	contract.Linearizable = !tiers.AtOrBelow(path, tiers.OwnPath)
	return contract
}

// fixture is an anonymous client. Its helpers release as owner and edit the tree as superuser.
type fixture struct {
	*testing.T
	tree
	super tree
}

func newFixture(t *testing.T) *fixture {
	m := memtier.New(memtier.Options{Histories: 20})
	t.Cleanup(m.Close)
	tier := chunkingTier{m}
	return &fixture{t, tree{tier}, tree{tiers.As(tier, tiers.Identity{Scheme: "super"})}}
}

func (f *fixture) expect(err, want error) {
	f.Helper()
	if !errors.Is(err, want) {
		f.Fatalf("got error %v, want %v", err, want)
	}
}

func (f *fixture) do(kind tiers.OpKind, path, value string, acl []tiers.ACL) {
	f.Helper()
	_, err := tiers.Do(f.Context(), f.super.tier, tiers.Txn{Ops: []tiers.Op{
		{Kind: kind, Path: path, Data: []byte(value), ACL: acl, Version: tiers.AnyVersion},
	}})
	f.expect(err, nil)
}

func (f *fixture) read(path string, want tiers.Want) tiers.View {
	f.Helper()
	v, err := f.super.tier.Read(f.Context(), tiers.Query{Path: path, Want: want})
	f.expect(err, nil)
	return v
}

// apply releases one value. An empty value deletes the path.
func (f *fixture) apply(name, path, value string) {
	f.Helper()
	p, err := release.Prepare(f.Context(), f, release.Release{Name: name,
		As:      []tiers.Identity{owner},
		Changes: []release.Change{{Path: path, Value: []byte(value), Delete: value == ""}}})
	f.expect(err, nil)
	_, err = p.Apply(f.Context())
	f.expect(err, nil)
}

func (f *fixture) undo(name string) error {
	p, err := release.Undo(f.Context(), f, name, owner)
	if err == nil {
		_, err = p.Apply(f.Context())
	}
	return err
}

func (f *fixture) rollback(path string, number int64) error {
	_, err := config.Rollback(f.Context(), f, path, number, "", owner)
	return err
}

func (f *fixture) putChunked(path, value string) []byte {
	f.Helper()
	_, err := large.Put(f.Context(), f.super.tier,
		large.Write{Path: path, Value: []byte(value), Version: tiers.AnyVersion})
	f.expect(err, nil)
	return f.read(path, tiers.WantData).Data
}

func (f *fixture) check(path, value string, acl []tiers.ACL) {
	f.Helper()
	got, _, err := data.Get(f.Context(), f.super, path)
	f.expect(err, nil)
	if v := f.read(path, tiers.WantACL); string(got) != value || !slices.Equal(v.ACL, acl) {
		f.Errorf("%s is %q with %v, want %q with %v", path, got, v.ACL, value, acl)
	}
}

func TestReleaseCreatesPrivateValues(t *testing.T) {
	f := newFixture(t)
	f.apply("parent", "/team", "secret")
	f.apply("child", "/team/db", "secret")
	f.check("/team", "secret", privateACL)
	f.check("/team/db", "secret", privateACL)
}

func TestRollbackPreservesACLs(t *testing.T) {
	const path = "/team/db"
	noAdmin := []tiers.ACL{{Perms: tiers.PermRead | tiers.PermWrite, Who: owner}}
	recreate := func(acl []tiers.ACL) func(*fixture) {
		return func(f *fixture) {
			f.do(tiers.OpDelete, path, "", nil)
			f.do(tiers.OpCreate, path, "new", acl)
		}
	}
	setACL := func(acl []tiers.ACL) func(*fixture) {
		return func(f *fixture) { f.do(tiers.OpSetACL, path, "", acl) }
	}
	for _, tc := range []struct {
		name     string
		acl      []tiers.ACL
		released string
		then     func(*fixture)
		want     []tiers.ACL // nil if the rollback must fail
	}{
		{"deleted", sharedACL, "", func(*fixture) {}, sharedACL},
		{"deleted open value", tiers.OpenACL, "", func(*fixture) {}, sharedACL},
		{"deleted without admin", noAdmin, "", func(*fixture) {}, nil},
		{"deleted parent", privateACL, "",
			func(f *fixture) { f.do(tiers.OpDelete, "/team", "", nil) }, privateACL},
		{"deleted twice", privateACL, "", func(f *fixture) {
			f.do(tiers.OpCreate, path, "", sharedACL)
			f.do(tiers.OpDelete, path, "", nil)
		}, privateACL},
		{"restricted", tiers.OpenACL, "new", setACL(privateACL), privateACL},
		{"reader added", privateACL, "new", setACL(sharedACL), sharedACL},
		{"made public", privateACL, "new", setACL(tiers.OpenACL), nil},
		{"recreated", sharedACL, "new", recreate(noAdmin), noAdmin},
		{"recreated with another reader", privateACL, "new", recreate(sharedACL), nil},
	} {
		for kind, rollBack := range map[string]func(*fixture) error{
			"release": func(f *fixture) error { return f.undo("r") },
			"value":   func(f *fixture) error { return f.rollback(path, 0) },
		} {
			t.Run(tc.name+"/"+kind, func(t *testing.T) {
				f := newFixture(t)
				f.do(tiers.OpCreate, "/team", "", sharedACL)
				f.do(tiers.OpCreate, path, "old", tc.acl)
				f.apply("r", path, tc.released)
				tc.then(f)
				if tc.want == nil {
					f.expect(rollBack(f), tiers.ErrNoAuth)
					return
				}
				f.expect(rollBack(f), nil)
				f.check(path, "old", tc.want)
				f.check("/team", "", sharedACL)
			})
		}
	}
}

func TestReleaseAndRollbackRespectTightenedACL(t *testing.T) {
	f := newFixture(t)
	f.do(tiers.OpCreate, "/db", "public", tiers.OpenACL)
	f.do(tiers.OpSetData, "/db", "secret", nil)
	f.do(tiers.OpSetACL, "/db", "", privateACL)
	// The readable version 0 must not be mistaken for the current version.
	_, err := release.Prepare(t.Context(), f,
		release.Release{Name: "r", Changes: []release.Change{{Path: "/db"}}})
	f.expect(err, tiers.ErrNoAuth)

	f.do(tiers.OpDelete, "/db", "", nil)
	_, err = config.Rollback(t.Context(), f, "/db", 0, "")
	f.expect(err, tiers.ErrNoAuth)
	f.expect(f.rollback("/db", 0), nil)
	f.check("/db", "public", privateACL)
}

func TestReleasesMustBeUndoneInReverseOrder(t *testing.T) {
	f := newFixture(t)
	f.do(tiers.OpCreate, "/limit", "1", sharedACL)
	names := []string{"set", "delete", "create", strings.Repeat("long", 25)}
	for i, value := range []string{"2", "", "3", "4"} {
		f.apply(names[i], "/limit", value)
	}
	if err := f.undo("set"); !errors.As(err, new(*release.ChangedError)) {
		t.Fatalf("out of order: got %v, want a ChangedError", err)
	}
	for _, name := range slices.Backward(names) {
		f.expect(f.undo(name), nil)
	}
	f.check("/limit", "1", sharedACL)
}

// The record is edited to name a znode that the release never changed. Undo must not revert it.
func TestUndoRejectsTamperedReleaseRecord(t *testing.T) {
	f := newFixture(t)
	for _, path := range []string{"/banner", "/admins"} {
		f.do(tiers.OpCreate, path, "old", privateACL)
	}
	f.do(tiers.OpSetData, "/admins", "new", nil)
	f.apply("r", "/banner", "new")
	record := string(f.read(recordsDir+"r", tiers.WantData).Data)
	f.do(tiers.OpSetData, recordsDir+"r", strings.ReplaceAll(record, "/banner", "/admins"), nil)
	f.expect(f.undo("r"), tiers.ErrNoRevision)
	f.check("/admins", "new", privateACL)
}

func TestLogSkipsMalformedRecords(t *testing.T) {
	f := newFixture(t)
	f.apply("r", "/a", "1")
	for name, text := range map[string]string{
		"r-undone": "{", "empty": "", "null": "null", "bad name": "{}",
		"copy": string(f.read(recordsDir+"r", tiers.WantData).Data),
		"path": `{"name":"path","changes":[{"path":""}]}`,
	} {
		f.do(tiers.OpCreate, recordsDir+name, text, tiers.OpenACL)
	}
	f.do(tiers.OpCreate, recordsDir+"hidden", "", privateACL)
	all, skipped, err := release.List(t.Context(), f)
	if err != nil || len(all) != 1 || all[0].Name != "r" || skipped != 7 {
		t.Errorf("List = %+v, %d, %v; want only r, and 7 skipped", all, skipped, err)
	}
	f.expect(f.undo("r"), nil)
}

func TestGarbageCollectedVersionCannotBeListedOrRestored(t *testing.T) {
	f := newFixture(t)
	chunkList := large.Needs("/model", f.putChunked("/model", "large"))[0].Path
	f.apply("r", "/model", "small")
	f.do(tiers.OpDelete, chunkList, "", nil)
	if log, err := config.Log(t.Context(), f, "/model"); err != nil || len(log) != 1 {
		t.Errorf("Log = %+v, %v; want only the current version", log, err)
	}
	f.expect(f.undo("r"), tiers.ErrNoRevision)
}

// A public value is made private, deleted by a release and restored by Undo. The next write must
// not use the key from when it was public.
func TestRecreatedLargeValueDoesNotReuseExposedEncryptionKey(t *testing.T) {
	f := newFixture(t)
	public, _ := manifest.Read("/model", f.putChunked("/model", "public"))
	f.do(tiers.OpSetACL, "/model", "", privateACL)
	f.apply("r", "/model", "")
	f.expect(f.undo("r"), nil)
	f.check("/model", "public", privateACL)
	if m, _ := manifest.Read("/model", f.putChunked("/model", "secret")); m.Key == public.Key {
		t.Error("the secret is encrypted with a key that was public")
	}
}
