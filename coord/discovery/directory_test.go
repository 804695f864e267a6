package discovery_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func TestDirectorySharesAndExpiresWatchers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		d := discovery.NewDirectory(m, "/services", 2)
		defer d.Close()
		if names, err := d.Names(t.Context()); len(names) > 0 || err != nil {
			t.Errorf("Names() of an empty directory = %q, %v, want none", names, err)
		}
		r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1"})
		defer r.Close()
		if names, err := d.Names(t.Context()); !slices.Equal(names, []string{"api"}) || err != nil {
			t.Errorf("Names() = %q, %v, want [api]", names, err)
		}
		use := func(name string) (*discovery.Watcher, func()) {
			t.Helper()
			w, release, err := d.Use(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			return w, release
		}
		watches := func() int {
			synctest.Wait()
			_, _, n := c.WatchStats()
			return n
		}
		baseline := watches()
		api, release := use("api")
		wantInstances(t, api, "a")
		if again, release := use("api"); again != api {
			t.Error("second Use(api) returned a new watcher, want the shared one")
		} else {
			release()
		}
		advance(time.Hour)
		wantInstances(t, api, "a") // a watcher in use does not expire
		_, releaseNested := use("team/api")
		if _, _, err := d.Use(t.Context(), "third"); !errors.Is(err, discovery.ErrTooMany) {
			t.Errorf("Use(third) = %v, want ErrTooMany", err)
		}
		releaseNested()
		releaseNested()
		_, releaseThird := use("third")
		if watches() != baseline+4 { // each service has a second watch for its settings
			t.Errorf("watches = %d, want %d", watches(), baseline+4)
		}
		releaseThird()
		release()
		advance(5 * time.Minute)
		if watches() != baseline+2 { // api is retained because it has instances
			t.Errorf("watches after 5 minutes = %d, want %d", watches(), baseline+2)
		}
		advance(15 * time.Minute)
		if watches() != baseline {
			t.Errorf("watches after 20 minutes = %d, want %d", watches(), baseline)
		}
		for _, bad := range []string{"", "a//b", "../locks", "a/"} {
			if _, _, err := d.Use(t.Context(), bad); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Use(%q) = %v, want ErrBadArguments", bad, err)
			}
		}
	})
}

// TestDirectoryCallersWaitIndependentlyWhileUnavailable checks that each caller of Use waits until
// its own deadline, and that Close releases a waiting caller.
func TestDirectoryCallersWaitIndependentlyWhileUnavailable(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		broken := &failingTier{Tier: m.Backend}
		m.Backend = broken
		broken.fail.Store(true)
		d := discovery.NewDirectory(m, "/services", 10)
		defer d.Close()
		results := make(chan error)
		for n := range 3 {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n+1)*time.Second)
				defer cancel()
				_, release, err := d.Use(ctx, "api")
				if err == nil {
					release()
				}
				results <- err
			}()
		}
		for n := range 3 {
			if n == 2 {
				broken.fail.Store(false)
			}
			if err := <-results; errors.Is(err, tiers.ErrUnavailable) != (n < 2) {
				t.Errorf("Use() with a timeout of %ds = %v, want ErrUnavailable only for 1s and 2s",
					n+1, err)
			}
		}
		go func() {
			broken.fail.Store(true)
			_, _, err := d.Use(t.Context(), "web")
			results <- err
		}()
		advance(time.Second)
		d.Close()
		if err := <-results; err == nil {
			t.Error("pending Use() after Close = nil, want an error")
		}
		if _, _, err := d.Use(t.Context(), "api"); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("Use() after Close = %v, want ErrClosed", err)
		}
	})
}
