package config_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func newHistoryNode(t *testing.T, versions int) config.Node {
	m := memtier.New(memtier.Options{Histories: versions})
	t.Cleanup(m.Close)
	return memory{m}
}

type memory struct{ tier tiers.Tier }

func (m memory) Tier() tiers.Tier { return m.tier }

func TestHistoryAndRollbackKeepValuePrivateToOwner(t *testing.T) {
	n, ctx, joe := newHistoryNode(t, 100), t.Context(), config.Digest("joe", "secret")
	const path = "/config/app/limits"
	for i, text := range []string{"max: 1\n", "max: 2\n", "max: 3\n"} {
		if _, err := config.Put(ctx, n, path, []byte(text), fmt.Sprint("step ", i), joe, tiers.Tag("joe@here")); err != nil {
			t.Fatal(err)
		}
	}
	if version, err := config.Rollback(ctx, n, path, 0, "", joe); err != nil || version != 3 {
		t.Fatalf("Rollback = %d, %v, want version 3", version, err)
	}
	list, err := config.Log(ctx, n, path, joe)
	if err != nil || len(list) != 4 || list[0].Note != "rollback to version 0" ||
		fmt.Sprint(list[1].Who) != "[{digest joe} {tag joe@here}]" {
		t.Fatalf("Log = %+v, %v, want 4 versions with their authors, starting with the rollback",
			list, err)
	}
	if data, r, err := config.At(ctx, n, path, 3, joe); err != nil || string(data) != "max: 1\n" || r.Number != 3 {
		t.Errorf("At(3) = %q, %+v, %v, want the data of version 0", data, r, err)
	}
	if _, err := config.Log(ctx, n, path); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("anonymous Log = %v, want ErrNoAuth", err)
	}
	// A rollback recreates the deleted value with its owner's ACL.
	del := tiers.Txn{Caller: []tiers.Identity{joe}, Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}}}
	if _, err := tiers.Do(ctx, n.Tier(), del); err != nil {
		t.Fatal(err)
	}
	if _, err := config.Rollback(ctx, n, path, 4, "", joe); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("Rollback to a deletion = %v, want ErrBadArguments", err)
	}
	if version, err := config.Rollback(ctx, n, path, 1, "again", joe); err != nil || version != 5 {
		t.Fatalf("Rollback of a deleted value = %d, %v, want version 5", version, err)
	}
	if _, err := config.Rollback(ctx, n, path, 5, "", joe); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("Rollback to the current version = %v, want ErrBadArguments", err)
	}
	if _, _, err := config.At(ctx, n, path, 5); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("anonymous At of the recreated value = %v, want ErrNoAuth", err)
	}
}

func TestValueBecauseRecordsChangeMessageInHistory(t *testing.T) {
	n := newHistoryNode(t, 100)
	v, err := config.Bind[int](t.Context(), n, "/config/limit", config.JSON)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	err = errors.Join(v.Because("a first guess").Set(t.Context(), 1), v.Set(t.Context(), 2),
		v.Because("the sale").Update(t.Context(), func(n *int) error { *n++; return nil }))
	if err != nil || v.Load() != 3 {
		t.Fatalf("value after the writes = %d, %v, want 3", v.Load(), err)
	}
	notes := ""
	list, err := config.Log(t.Context(), n, "/config/limit")
	for _, r := range list {
		notes += r.Note + ";"
	}
	if notes != "the sale;;a first guess;" || err != nil {
		t.Errorf("messages in Log = %s, %v, want those of the first and last write", notes, err)
	}
}

func TestPutIfRejectsOutdatedVersion(t *testing.T) {
	for _, versions := range []int{100, 0} {
		n, ctx := newHistoryNode(t, versions), t.Context()
		put := func(path, value string, seen int64) error {
			_, err := config.PutIf(ctx, n, path, []byte(value), seen, "why", tiers.Tag("ann"))
			return err
		}
		const path = "/config/x/y"
		if err := put(path, "a", 0); !errors.Is(err, tiers.ErrBadVersion) {
			t.Errorf("PutIf with version 0 of a missing value = %v, want ErrBadVersion", err)
		}
		for seen, value := range []string{"a", "b", "c"} {
			if err := put(path, value, int64(seen)-1); err != nil {
				t.Fatal(err)
			}
		}
		var changed *config.ChangedError
		for _, seen := range []int64{config.Never, 1, 3} {
			if err := put(path, "lost", seen); !errors.As(err, &changed) || changed.Is.Number != 2 {
				t.Errorf("PutIf with version %d = %v, want a ChangedError for version 2", seen, err)
			}
		}
		if versions > 0 && !strings.Contains(changed.Error(), `by "ann", with the message "why"`) {
			t.Errorf("error = %v, want it to name the author and the message", changed)
		}
		remove := tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path, Version: 2}}}
		if _, err := tiers.Do(ctx, n.Tier(), remove); err != nil {
			t.Fatal(err)
		}
		if err := put(path, "d", 2); !errors.As(err, &changed) {
			t.Errorf("PutIf of a deleted value = %v, want a ChangedError", err)
		}
		if err := put(path, "d", config.Never); err != nil {
			t.Error(err)
		}
		if versions == 0 {
			continue
		}
		if _, err := config.RollbackIf(ctx, n, path, 1, 2, ""); !errors.As(err, &changed) {
			t.Errorf("RollbackIf with an outdated version = %v, want a ChangedError", err)
		}
		if version, err := config.RollbackIf(ctx, n, path, 1, 4, ""); err != nil || version != 5 {
			t.Errorf("RollbackIf = %d, %v, want version 5", version, err)
		}
	}
}

func TestLogWithoutHistorySuggestsRouteChange(t *testing.T) {
	n := newHistoryNode(t, 0)
	if _, err := config.Put(t.Context(), n, "/config/x", nil, ""); err != nil {
		t.Fatal(err)
	}
	_, err := config.Log(t.Context(), n, "/config/x")
	if !errors.Is(err, tiers.ErrNoHistory) || !strings.Contains(err.Error(), `"strata routes set /config=memory,history=100,`) {
		t.Errorf("Log = %v, want ErrNoHistory with the command that enables history", err)
	}
	if _, err := config.Log(t.Context(), n, "config"); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("Log of a relative path = %v", err)
	}
}

func TestDiffFormatsTextAndBinaryValues(t *testing.T) {
	for _, c := range [][3]string{
		{"a\nb\n", "a\nc\n", "--- old\n+++ new\n@@ -1,2 +1,2 @@\n a\n-b\n+c\n"},
		{"a", "a", ""},
		{"\x00ab12cd", "\x00ab345cd", "old and new differ (binary or too large to diff): 7 and 8 bytes; at offset 3, 2 bytes were replaced by 3\n"},
	} {
		if got := config.Diff("old", "new", []byte(c[0]), []byte(c[1])); got != c[2] {
			t.Errorf("Diff(%q, %q) = %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestRollbackKeepsRevocationOnDeletedParent(t *testing.T) {
	n, ctx, admin := newHistoryNode(t, 100), t.Context(), tiers.Identity{Scheme: "super"}
	const dir, path = "/config/team", "/config/team/password"
	if _, err := config.Put(ctx, n, path, []byte("secret"), ""); err != nil {
		t.Fatal(err)
	}
	owner := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "x509", ID: "CN=ops"}}}
	for _, op := range []tiers.Op{
		{Kind: tiers.OpDelete, Path: path}, {Kind: tiers.OpSetACL, Path: dir, ACL: owner},
		{Kind: tiers.OpDelete, Path: dir},
	} {
		op.Version = tiers.AnyVersion
		txn := tiers.Txn{Caller: []tiers.Identity{admin}, Ops: []tiers.Op{op}}
		if _, err := tiers.Do(ctx, n.Tier(), txn); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := config.Rollback(ctx, n, path, 0, "", admin); err != nil {
		t.Fatalf("Rollback = %v, want nil", err)
	}
	v, err := tiers.As(n.Tier(), admin).Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL})
	if err != nil || !slices.Equal(v.ACL, owner) {
		t.Errorf("ACL after the rollback = %v, %v, want %v", v.ACL, err, owner)
	}
}

func TestAdviceToEnableHistoryKeepsTierOfOtherPaths(t *testing.T) {
	t.Parallel()
	contract := memtier.Full
	contract.Tier = "readonly"
	nested := memtier.New(memtier.Options{Contract: contract, Mounts: []string{"/app/settings"}})
	defer nested.Close()
	router := must(tiers.NewRouter(newHistoryNode(t, 0).Tier(),
		tiers.Route{Prefix: "/app/settings", Tier: nested}))
	app := &hookedTier{Tier: router}
	app.failReads(tiers.ErrNoHistory, isHistory)

	_, err := config.Log(t.Context(), memory{app}, "/app/settings/db/pool")
	if want := "routes set /app/settings=readonly,"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("Log = %v, want the advice %q", err, want)
	}
}
