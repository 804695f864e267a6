package config_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// The chunks of a large value are kept while its znode or a retained version references them.
// Validators receive the value instead of its manifest.
func TestChunksAreKeptWhileReferenced(t *testing.T) {
	longtest.Require(t)
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, c *coord.Config) {
			c.Routes = []coord.Route{{Prefix: "/config", Tier: coord.TierReadonly, History: 2}}
			c.CheckValues = map[string]func(string, []byte) error{
				"/config": func(_ string, value []byte) error {
					if bytes.HasSuffix(value, []byte("?")) {
						return errors.New("no question")
					}
					return nil
				},
			}
		}))
		n := c.Node(0)
		value := func(i int) []byte {
			text := make([]byte, 3<<20)
			_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(text)
			return []byte(`{"text":"` + strings.Repeat("x", i) + hex.EncodeToString(text) + `"}`)
		}
		put := func(i int) {
			t.Helper()
			if _, err := n.Put(t.Context(), "/config/a", value(i)); err != nil {
				t.Fatal(err)
			}
		}
		znodes := func() int32 {
			t.Helper()
			v, err := n.Tier().Read(t.Context(), tiers.Query{
				Path: tiers.PiecesPath, Want: tiers.WantDescendants,
				Caller: []tiers.Identity{{Scheme: "super"}},
			})
			if err != nil {
				t.Fatal(err)
			}
			return v.Count
		}
		put(1)
		one := znodes()
		for i := range 4 {
			put(2 + i)
		}
		<-time.After(15 * time.Minute)
		if got := znodes(); got < 2*one || got > 4*one {
			t.Errorf("chunk store has %d znodes, want 2 to 4 times the %d of one version", got, one)
		}
		versions, err := config.Log(t.Context(), n, "/config/a")
		if err != nil || len(versions) != 3 {
			t.Fatalf("Log = %+v, %v, want 3 versions", versions, err)
		}
		for i, r := range versions {
			got, _, err := config.At(t.Context(), n, "/config/a", r.Number)
			if err != nil || !bytes.Equal(got, value(5-i)) || r.Size != len(got) {
				t.Errorf("version %d has %d bytes (size in the log %d, error %v), want the value written",
					r.Number, len(got), r.Size, err)
			}
		}
		if _, err = config.Rollback(t.Context(), n, "/config/a", versions[2].Number, ""); err != nil {
			t.Error(err)
		}
		<-time.After(15 * time.Minute)
		if got, _, err := n.Get(t.Context(), "/config/a"); err != nil || !bytes.Equal(got, value(3)) {
			t.Errorf("Get after a rollback = %d bytes, %v, want the third value", len(got), err)
		}
		refused := func(value []byte, want string) {
			t.Helper()
			_, err := large.Put(t.Context(), n.Tier(), large.Write{
				Path: "/config/a", Value: value, Version: tiers.AnyVersion,
			})
			if !errors.Is(err, tiers.ErrBadValue) || !strings.Contains(err.Error(), want) {
				t.Errorf("Put = %v, want ErrBadValue with %q", err, want)
			}
		}
		refused(append(value(7), '?'), "no question") // the validator receives the whole value
		if _, err := rules.Set(t.Context(), n, "/config", rules.Rule{Format: rules.JSON},
			rules.KeepValues()); err != nil {
			t.Fatal(err)
		}
		before := znodes()
		refused(value(8), "rule of /config") // rejected for its size, before any chunk is written
		if now := znodes(); now != before {
			t.Errorf("a rejected value created %d znodes, want 0", now-before)
		}
	})
}
