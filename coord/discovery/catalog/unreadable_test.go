package catalog_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/tiers"
)

func TestClosedServiceIsReportedAsUnreadableAndNotAsFailed(t *testing.T) {
	var warnings atomic.Int32
	cfg := catalog.Config{OnUnreadable: func(string) { warnings.Add(1) }}
	withCatalog(t, cfg, func(t *testing.T, x tree, c *catalog.Catalog) {
		paths := []string{"/services/api", "/services/api/1:1"}
		setACL := func(acl []tiers.ACL) {
			for _, path := range paths {
				x.do(tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: acl, Version: tiers.AnyVersion})
			}
			time.Sleep(70 * time.Second)
		}
		x.do(create(paths[0], ""), create(paths[1], ""))
		if _, err := c.Service(t.Context(), "api"); err != nil {
			t.Fatal(err)
		}
		setACL(restricted(tiers.Op{}).ACL)
		if _, err := c.Service(t.Context(), "api"); !errors.Is(err, catalog.ErrNoService) {
			t.Errorf("Service() = %v, want ErrNoService", err)
		}
		if got := followed(c); got != "" {
			t.Errorf("Followed() = %q, want none", got)
		}
		if got := c.Unreadable(); !slices.Equal(got, paths[:1]) {
			t.Errorf("Unreadable() = %v, want %v", got, paths[:1])
		}
		if n := warnings.Load(); n != 1 {
			t.Errorf("calls of OnUnreadable = %d, want 1", n)
		}

		setACL(tiers.OpenACL)
		if got := c.Unreadable(); len(got) > 0 {
			t.Errorf("Unreadable() after a grant = %v, want none", got)
		}
		if got := followed(c); got != "api" {
			t.Errorf("Followed() after a grant = %q, want api", got)
		}
	})
}
