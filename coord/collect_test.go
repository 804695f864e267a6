package coord

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// Pieces of a large value stay for as long as its znode or a kept version needs them, and checks
// see the value, not its manifest.
func TestLargeValuesAreKept(t *testing.T) {
	longtest.Require(t)
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newLifeCluster(t, 1, 1, dir, func(c *Config) {
			c.Routes = []Route{{Prefix: "/config", Tier: TierReadonly, History: 2}}
			c.CheckValues = map[string]func(string, []byte) error{
				"/config": func(_ string, value []byte) error {
					if bytes.HasSuffix(value, []byte("?")) {
						return errors.New("no question")
					}
					return nil
				},
			}
		})
		defer c.close()
		n := c.members[0].now()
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
				Path: tiers.PiecesPath, Want: tiers.WantDescendants, Caller: super,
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
			t.Errorf("%d znodes for the versions that are kept, %d for one", got, one)
		}
		versions, err := config.Log(t.Context(), n, "/config/a")
		if err != nil || len(versions) != 3 {
			t.Fatalf("%+v, %v", versions, err)
		}
		for i, r := range versions {
			got, _, err := config.At(t.Context(), n, "/config/a", r.Number)
			if err != nil || !bytes.Equal(got, value(5-i)) || r.Size != len(got) {
				t.Errorf("version %d has %d bytes, and the log says %d; %v", r.Number, len(got), r.Size, err)
			}
		}
		if _, err = config.Rollback(t.Context(), n, "/config/a", versions[2].Number, ""); err != nil {
			t.Error(err)
		}
		<-time.After(15 * time.Minute)
		if got, _, err := n.Get(t.Context(), "/config/a"); err != nil || !bytes.Equal(got, value(3)) {
			t.Errorf("after a roll-back there are %d bytes, %v", len(got), err)
		}
		refused := func(value []byte, want string) {
			t.Helper()
			_, err := large.Put(t.Context(), n.Tier(), large.Write{
				Path: "/config/a", Value: value, Version: tiers.AnyVersion,
			})
			if !errors.Is(err, tiers.ErrBadValue) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
		refused(append(value(7), '?'), "no question") // a check sees the value
		if _, err := rules.Set(t.Context(), n, "/config", rules.Rule{Format: rules.JSON},
			rules.KeepValues()); err != nil {
			t.Fatal(err)
		}
		before := znodes()
		refused(value(8), "rule of /config") // by its length, before anything of it is written
		if now := znodes(); now != before {
			t.Errorf("%d znodes were made for a value that a rule refuses", now-before)
		}
	})
}
