package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// tree is a discovery.Reader.
type tree struct {
	tier *memtier.Tier
	t    *testing.T
}

func (x tree) Tier() tiers.Tier { return x.tier }

func (x tree) do(ops ...tiers.Op) {
	x.t.Helper()
	for _, op := range ops {
		if _, err := tiers.Do(x.t.Context(), x.tier, tiers.Txn{Ops: []tiers.Op{op},
			Caller: []tiers.Identity{{Scheme: "super"}}}); err != nil {
			x.t.Fatal(op.Path, err)
		}
	}
}

func create(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL}
}

func remove(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

// restricted gives op an ACL that allows only one user.
func restricted(op tiers.Op) tiers.Op {
	op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}}
	return op
}

// withCatalog runs f on fake time, and checks for leaked goroutines and watches.
func withCatalog(t *testing.T, cfg catalog.Config, f func(*testing.T, tree, *catalog.Catalog)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x := tree{memtier.New(memtier.Options{Mounts: []string{"/services"}}), t}
		defer x.tier.Close()
		cfg.Node = x
		c, err := catalog.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		f(t, x, c)
		c.Close()
		if _, _, watches := x.tier.WatchStats(); watches != 0 {
			t.Errorf("watches after Close = %d, want 0", watches)
		}
		if _, err := c.Service(t.Context(), "a"); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("Service() after Close = %v, want ErrClosed", err)
		}
	})
}

func list(t *testing.T, c *catalog.Catalog) string {
	t.Helper()
	l, err := c.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(l.Names, " ")
}

func followed(c *catalog.Catalog) string {
	synctest.Wait()
	return strings.Join(slices.Sorted(maps.Keys(c.Followed())), " ")
}

func instancesOf(t *testing.T, c *catalog.Catalog, name string) *discovery.Set {
	t.Helper()
	s, err := c.Service(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return s.Set()
}

func TestListReflectsCompletedWrites(t *testing.T) {
	withCatalog(t, catalog.Config{}, func(t *testing.T, x tree, c *catalog.Catalog) {
		for n, want := range []string{"a0", "a0 a1", "a0 a1 a2"} {
			x.do(create(fmt.Sprintf("/services/a%d", n), ""))
			if got := list(t, c); got != want {
				t.Errorf("List() after a creation = %q, want %q", got, want)
			}
		}
		x.tier.SetUnavailable(tiers.ErrUnavailable)
		if got := list(t, c); got != "a0 a1 a2" {
			t.Errorf("List() during an outage = %q, want the last known services", got)
		}
		x.tier.SetUnavailable(nil)
		x.do(remove("/services/a1"))
		if got := list(t, c); got != "a0 a2" {
			t.Errorf(`List() after a deletion = %q, want "a0 a2"`, got)
		}
	})
}

func TestOnlyRecentlyRequestedServicesAreWatched(t *testing.T) {
	withCatalog(t, catalog.Config{Most: 2}, func(t *testing.T, x tree, c *catalog.Catalog) {
		for _, name := range []string{"a", "b", "c"} {
			x.do(create("/services/"+name, ""), create("/services/"+name+"/1:1", ""))
			if got := followed(c); got != "" {
				t.Errorf("Followed() before any request = %q, want none", got)
			}
		}
		for _, name := range []string{"a", "b", "c"} {
			if n := instancesOf(t, c, name).Len(); n != 1 {
				t.Errorf("instances = %d, want 1", n)
			}
			<-time.After(time.Second)
		}
		if got := followed(c); got != "b c" {
			t.Errorf(`Followed() = %q, want "b c"`, got)
		}
		<-time.After(time.Hour)
		if got := followed(c); got != "" {
			t.Errorf("Followed() after an idle hour = %q, want none", got)
		}
		if _, err := c.Service(t.Context(), "none"); !errors.Is(err, catalog.ErrNoService) {
			t.Errorf("Service(none) = %v, want ErrNoService", err)
		}
		x.do(create("/services/none", ""))
		instancesOf(t, c, "none")
	})
}

func TestRestrictedServicesAndInstancesAreHidden(t *testing.T) {
	withCatalog(t, catalog.Config{}, func(t *testing.T, x tree, c *catalog.Catalog) {
		x.do(create("/services/a", ""), create("/services/a/1:1", ""),
			restricted(create("/services/a/2:2", "")),
			restricted(create("/services/b", "")), create("/services/b/1:1", ""))
		all := func() (ids string) {
			for i := range instancesOf(t, c, "a").All() {
				ids += i.ID + " "
			}
			return ids
		}
		if got := all(); got != "1:1 " {
			t.Errorf("instances = %q, want only 1:1", got)
		}
		x.do(restricted(create("/services/a/3:3", "")), create("/services/a/4:4", ""))
		synctest.Wait()
		if got := all(); got != "1:1 4:4 " {
			t.Errorf("instances after changes = %q, want 1:1 and 4:4", got)
		}
		if _, err := c.Service(t.Context(), "b"); !errors.Is(err, catalog.ErrNoService) {
			t.Errorf("Service() of a restricted service = %v, want ErrNoService", err)
		}
		x.do(restricted(tiers.Op{Kind: tiers.OpSetACL, Path: "/services/a", Version: tiers.AnyVersion}))
		<-time.After(61 * time.Second)
		synctest.Wait()
		if _, err := c.Service(t.Context(), "a"); !errors.Is(err, catalog.ErrNoService) {
			t.Errorf("Service() after restricting the ACL = %v, want ErrNoService", err)
		}
	})
}

// lossUnaware does not track losses, so watchers treat every removal as one.
type lossUnaware struct{ *memtier.Tier }

func (l lossUnaware) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantLosses {
		return tiers.View{}, tiers.ErrBadArguments
	}
	return l.Tier.Read(ctx, q)
}

type reader struct{ tier tiers.Tier }

func (r reader) Tier() tiers.Tier { return r.tier }

// The catalog retains removed instances if the member cannot report whether their removal was
// deliberate.
func TestDeletedServiceIsListedWhileInstancesAreRetained(t *testing.T) {
	withCatalog(t, catalog.Config{}, func(t *testing.T, x tree, current *catalog.Catalog) {
		c, err := catalog.Open(catalog.Config{Node: reader{lossUnaware{x.tier}}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		x.do(create("/services/a", ""), create("/services/a/1:1", ""))
		instancesOf(t, c, "a")
		instancesOf(t, current, "a")
		x.do(remove("/services/a/1:1"))
		synctest.Wait()
		x.do(remove("/services/a"))
		synctest.Wait()
		if got := list(t, current); got != "" {
			t.Errorf("List() = %q, want no deleted service", got)
		}
		if got := list(t, c); got != "a" {
			t.Errorf(`List() with retained instances = %q, want "a"`, got)
		}
		if s := instancesOf(t, c, "a"); s.Len() != 1 {
			t.Errorf("retained instances = %d, want 1", s.Len())
		}
	})
}

func TestInstanceACLChangeTakesEffectWithin30Seconds(t *testing.T) {
	withCatalog(t, catalog.Config{}, func(t *testing.T, x tree, c *catalog.Catalog) {
		const path = "/services/a/1:1"
		x.do(create("/services/a", ""), create(path, ""))
		instancesOf(t, c, "a")
		open := tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: tiers.OpenACL, Version: tiers.AnyVersion}
		for want, op := range []tiers.Op{restricted(open), open} {
			x.do(op)
			<-time.After(30 * time.Second)
			if got := instancesOf(t, c, "a").Len(); got != want {
				t.Errorf("instances with the ACL %v = %d, want %d", op.ACL, got, want)
			}
		}
	})
}

func TestThousandsOfServicesStayWatchedUntilDeleted(t *testing.T) {
	withCatalog(t, catalog.Config{}, func(t *testing.T, x tree, c *catalog.Catalog) {
		const services = 1200
		for i := range services {
			name := fmt.Sprint("s", i)
			x.do(create("/services/"+name, ""), create("/services/"+name+"/1:1", ""))
			instancesOf(t, c, name)
			if _, err := c.Service(t.Context(), "unknown-"+name); !errors.Is(err, catalog.ErrNoService) {
				t.Fatalf("Service(unknown-%s) = %v, want ErrNoService", name, err)
			}
		}
		if got := len(c.Followed()); got != services {
			t.Errorf("watched services = %d, want %d", got, services)
		}
		for i := range services {
			x.do(remove(fmt.Sprint("/services/s", i, "/1:1")), remove(fmt.Sprint("/services/s", i)))
		}
		<-time.After(2 * time.Minute)
		if got := len(c.Followed()); got != 0 {
			t.Errorf("watched services after their deletion = %d, want 0", got)
		}
	})
}
