package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func TestDirectory(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		d := discovery.NewDirectory(m, "/services", 2)
		defer d.Close()
		if names, err := d.Names(t.Context()); len(names) > 0 || err != nil {
			t.Errorf("%q, %v before there are any", names, err)
		}
		r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1"})
		defer r.Close()
		if names, err := d.Names(t.Context()); !slices.Equal(names, []string{"api"}) || err != nil {
			t.Errorf("%q, %v", names, err)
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
		alone := watches()
		api, release := use("api")
		want(t, api, "a")
		if again, release := use("api"); again != api {
			t.Error("a second user gets another watcher")
		} else {
			release()
		}
		pass(time.Hour)
		want(t, api, "a") // it is in use
		_, releaseNested := use("team/api")
		if _, _, err := d.Use(t.Context(), "third"); !errors.Is(err, discovery.ErrTooMany) {
			t.Errorf("a third one: %v", err)
		}
		releaseNested()
		releaseNested()
		_, releaseThird := use("third")
		if watches() != alone+4 { // each service has one for its settings
			t.Errorf("%d watches, and %d without any service", watches(), alone)
		}
		releaseThird()
		release()
		pass(5 * time.Minute)
		if watches() != alone+2 { // api has instances
			t.Errorf("%d watches after five minutes, and %d without any service", watches(), alone)
		}
		pass(15 * time.Minute)
		if watches() != alone {
			t.Errorf("%d watches after twenty minutes, and %d without any service", watches(),
				alone)
		}
		for _, bad := range []string{"", "a//b", "../locks", "a/"} {
			if _, _, err := d.Use(t.Context(), bad); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("%q: %v", bad, err)
			}
		}
	})
}

// Who asks while the cluster is out of reach waits as long as he likes, and is not kept by others.
func TestDirectoryOutOfReach(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		broken := &failing{Tier: m.Backend}
		m.Backend = broken
		broken.fail.Store(true)
		d := discovery.NewDirectory(m, "/services", 10)
		defer d.Close()
		answers := make(chan error)
		for n := range 3 {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n+1)*time.Second)
				defer cancel()
				_, release, err := d.Use(ctx, "api")
				if err == nil {
					release()
				}
				answers <- err
			}()
		}
		for n := range 3 {
			if n == 2 {
				broken.fail.Store(false)
			}
			if err := <-answers; errors.Is(err, tiers.ErrUnavailable) != (n < 2) {
				t.Errorf("after %d s: %v", n+1, err)
			}
		}
		go func() {
			broken.fail.Store(true)
			_, _, err := d.Use(t.Context(), "web")
			answers <- err
		}()
		pass(time.Second)
		d.Close()
		if err := <-answers; err == nil {
			t.Error("it is answered after Close")
		}
		if _, _, err := d.Use(t.Context(), "api"); !errors.Is(err, tiers.ErrClosed) {
			t.Error(fmt.Errorf("after Close: %w", err))
		}
	})
}
