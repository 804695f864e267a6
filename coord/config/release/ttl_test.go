package release_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestReleaseDeletesTTLZnodeButDoesNotWriteIt(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const path = "/config/flag"
		m := memtier.New(memtier.Options{Histories: 10})
		defer m.Close()
		ctx, n := t.Context(), tree{m}
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		prepare := func(name string, c release.Change) (*release.Plan, error) {
			return release.Prepare(ctx, n, release.Release{Name: name, Changes: []release.Change{c}})
		}
		must(data.Put(ctx, n, path, []byte("old")))
		applied, err := prepare("applied", release.Change{Path: path, Value: []byte("on")})
		must(applied, err)
		must(applied.Apply(ctx))
		prepared, err := prepare("prepared", release.Change{Path: path, Value: []byte("off")})
		must(prepared, err)

		must(nil, data.Delete(ctx, n, path))
		must(data.Put(ctx, n, path, []byte("on"), data.TTL(time.Hour)))
		if _, err := prepared.Apply(ctx); !errors.As(err, new(*release.ChangedError)) {
			t.Errorf("Apply of an earlier plan = %v, want a ChangedError", err)
		}
		for _, value := range []string{"off", "on"} {
			if _, err := prepare("write", release.Change{Path: path, Value: []byte(value)}); !errors.Is(err, tiers.ErrHasTTL) {
				t.Errorf("Prepare with the value %q = %v, want ErrHasTTL", value, err)
			}
		}
		if _, err := release.Undo(ctx, n, "applied"); !errors.Is(err, tiers.ErrHasTTL) {
			t.Errorf("Undo = %v, want ErrHasTTL", err)
		}

		deletion, err := prepare("delete", release.Change{Path: path, Delete: true})
		must(deletion, err)
		must(deletion.Apply(ctx))
		if _, err := data.Stat(ctx, n, path); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Stat after the deletion = %v, want ErrNoNode", err)
		}
	})
}
