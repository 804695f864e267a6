package config_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func remember(t *testing.T, versions int) config.Node {
	m := memtier.New(memtier.Options{Histories: versions})
	t.Cleanup(m.Close)
	return memory{m}
}

type memory struct{ tier tiers.Tier }

func (m memory) Tier() tiers.Tier { return m.tier }

func TestVersions(t *testing.T) {
	n, ctx, joe := remember(t, 100), t.Context(), config.Digest("joe", "secret")
	const path = "/config/app/limits"
	for i, text := range []string{"max: 1\n", "max: 2\n", "max: 3\n"} {
		if _, err := config.Put(ctx, n, path, []byte(text), fmt.Sprint("step ", i), joe, tiers.Tag("joe@here")); err != nil {
			t.Fatal(err)
		}
	}
	if made, err := config.Rollback(ctx, n, path, 0, "", joe); err != nil || made != 3 {
		t.Fatal(made, err)
	}
	list, err := config.Log(ctx, n, path, joe)
	if err != nil || len(list) != 4 || list[0].Note != "rollback to version 0" ||
		fmt.Sprint(list[1].Who) != "[{digest joe} {tag joe@here}]" {
		t.Fatalf("%+v, %v", list, err)
	}
	if data, r, err := config.At(ctx, n, path, 3, joe); err != nil || string(data) != "max: 1\n" || r.Number != 3 {
		t.Errorf("%q, %+v, %v", data, r, err)
	}
	if _, err := config.Log(ctx, n, path); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("a stranger: %v", err)
	}
	// What joe has made is his again when it comes back, and nobody else can bring it back.
	del := tiers.Txn{Caller: []tiers.Identity{joe}, Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}}}
	if _, err := tiers.Do(ctx, n.Tier(), del); err != nil {
		t.Fatal(err)
	}
	if _, err := config.Rollback(ctx, n, path, 4, "", joe); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("back to a deletion: %v", err)
	}
	if made, err := config.Rollback(ctx, n, path, 1, "again", joe); err != nil || made != 5 {
		t.Fatal(made, err)
	}
	if _, err := config.Rollback(ctx, n, path, 5, "", joe); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("back to the present version: %v", err)
	}
	if _, _, err := config.At(ctx, n, path, 5); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("a stranger reads what came back: %v", err)
	}
}

// A program says why it changes a value.
func TestMessages(t *testing.T) {
	n := remember(t, 100)
	v, err := config.Bind[int](t.Context(), n, "/config/limit", config.JSON)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	err = errors.Join(v.Because("a first guess").Set(t.Context(), 1), v.Set(t.Context(), 2),
		v.Because("the sale").Update(t.Context(), func(n *int) error { *n++; return nil }))
	if err != nil || v.Load() != 3 {
		t.Fatal(v.Load(), err)
	}
	notes := ""
	list, err := config.Log(t.Context(), n, "/config/limit")
	for _, r := range list {
		notes += r.Note + ";"
	}
	if notes != "the sale;;a first guess;" || err != nil {
		t.Errorf("%s %v", notes, err)
	}
}

// Who says which version he has seen undoes nobody else's change.
func TestPutIf(t *testing.T) {
	for _, versions := range []int{100, 0} {
		n, ctx := remember(t, versions), t.Context()
		put := func(path, value string, seen int64) error {
			_, err := config.PutIf(ctx, n, path, []byte(value), seen, "why", tiers.Tag("ann"))
			return err
		}
		const path = "/config/x/y"
		if err := put(path, "a", 0); !errors.Is(err, tiers.ErrBadVersion) {
			t.Errorf("it was never there: %v", err)
		}
		for seen, value := range []string{"a", "b", "c"} {
			if err := put(path, value, int64(seen)-1); err != nil {
				t.Fatal(err)
			}
		}
		var changed *config.ChangedError
		for _, seen := range []int64{config.Never, 1, 3} {
			if err := put(path, "lost", seen); !errors.As(err, &changed) || changed.Is.Number != 2 {
				t.Errorf("seen %d: %v", seen, err)
			}
		}
		if versions > 0 && !strings.Contains(changed.Error(), `by "ann", with the message "why"`) {
			t.Error(changed)
		}
		remove := tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path, Version: 2}}}
		if _, err := tiers.Do(ctx, n.Tier(), remove); err != nil {
			t.Fatal(err)
		}
		if err := put(path, "d", 2); !errors.As(err, &changed) {
			t.Errorf("it is gone: %v", err)
		}
		if err := put(path, "d", config.Never); err != nil {
			t.Error(err)
		}
		if versions == 0 {
			continue
		}
		if _, err := config.RollbackIf(ctx, n, path, 1, 2, ""); !errors.As(err, &changed) {
			t.Errorf("back, having seen version 2: %v", err)
		}
		if made, err := config.RollbackIf(ctx, n, path, 1, 4, ""); err != nil || made != 5 {
			t.Error(made, err)
		}
	}
}

func TestWithoutHistory(t *testing.T) {
	n := remember(t, 0)
	if _, err := config.Put(t.Context(), n, "/config/x", nil, ""); err != nil {
		t.Fatal(err)
	}
	_, err := config.Log(t.Context(), n, "/config/x")
	if !errors.Is(err, tiers.ErrNoHistory) || !strings.Contains(err.Error(), `"strata routes set /config=memory,history=100,`) {
		t.Error(err)
	}
	if _, err := config.Log(t.Context(), n, "config"); !errors.Is(err, tiers.ErrBadArguments) {
		t.Error(err)
	}
}

func TestDiff(t *testing.T) {
	for _, c := range [][3]string{
		{"a\nb\n", "a\nc\n", "--- old\n+++ new\n@@ -1,2 +1,2 @@\n a\n-b\n+c\n"},
		{"a", "a", ""},
		{"\x00ab12cd", "\x00ab345cd", "old and new differ (binary or too large to diff): 7 and 8 bytes; at offset 3, 2 bytes were replaced by 3\n"},
	} {
		if got := config.Diff("old", "new", []byte(c[0]), []byte(c[1])); got != c[2] {
			t.Errorf("%q", got)
		}
	}
}
