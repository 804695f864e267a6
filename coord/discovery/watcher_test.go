package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func TestWatcherTracksInstances(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := c.watch(t)
		defer w.Close()
		wantInstances(t, w, "") // the service does not exist yet
		c.create(0, "b:1", "", tiers.Persistent)
		wantInstances(t, w, "b:1")
		c.create(0, "a:1", "", tiers.Persistent)
		wantInstances(t, w, "a:1 b:1")
		<-w.Changed()
		select {
		case <-w.Changed():
			t.Error("Changed delivered two values, want the changes to be coalesced")
		default:
		}
		c.remove("b:1")
		wantInstances(t, w, "a:1")
		<-w.Changed()

		late := c.watch(t)
		defer late.Close()
		wantInstances(t, late, "a:1")

		// The service's znode is deleted and recreated.
		c.remove("a:1")
		c.do(0, tiers.Op{Kind: tiers.OpDelete, Path: service, Version: tiers.AnyVersion})
		wantInstances(t, w, "")
		c.create(0, "c:1", "", tiers.Persistent)
		wantInstances(t, w, "c:1")
	})
}

func TestWatcherUsesZnodeNameWhenDataHasNoAddr(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := c.watch(t)
		defer w.Close()
		c.create(0, "web:9090", "http/json", tiers.Persistent)
		c.create(0, "api-3", `{"addr":"10.0.0.5:80","meta":{"zone":"b"},"more":1}`,
			tiers.Persistent)
		c.create(0, "api-4", `{"port":80}`, tiers.Persistent)
		wantInstances(t, w, "api-3 api-4 web:9090")
		all := w.Instances()
		if all[0].Addr != "10.0.0.5:80" || all[0].Meta["zone"] != "b" {
			t.Errorf("api-3 = %+v, want address 10.0.0.5:80 in zone b", all[0])
		}
		if all[1].Addr != "api-4" || string(all[1].Data) != `{"port":80}` {
			t.Errorf("api-4 = %+v, want its name as the address, and its raw data", all[1])
		}
		if all[2].Addr != "web:9090" || string(all[2].Data) != "http/json" || all[2].Meta != nil {
			t.Errorf("web:9090 = %+v, want its name as the address, and its raw data", all[2])
		}
		c.do(0, tiers.Op{Kind: tiers.OpSetData, Path: service + "/web:9090",
			Data: []byte(`{"addr":"10.0.0.6:80"}`), Version: tiers.AnyVersion})
		synctest.Wait()
		if got := w.Instances()[2].Addr; got != "10.0.0.6:80" {
			t.Errorf("address after SetData = %s, want 10.0.0.6:80", got)
		}
		// A child of an instance is not an instance.
		<-w.Changed()
		c.do(0, tiers.Op{Kind: tiers.OpCreate, Path: service + "/web:9090/lock",
			ACL: tiers.OpenACL})
		wantInstances(t, w, "api-3 api-4 web:9090")
		select {
		case <-w.Changed():
			t.Error("Changed fired for a child of an instance, want no change")
		default:
		}
	})
}

func TestWatcherKeepsLastKnownInstancesDuringOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		defer unregister(t, r)
		w := c.watch(t)
		defer w.Close()
		c.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		advance(time.Hour)
		wantInstances(t, w, "a:1")
		if _, err := discovery.Watch(canceledContext(t), m, service); !errors.Is(err,
			tiers.ErrUnavailable) {
			t.Errorf("Watch() during an outage = %v, want ErrUnavailable", err)
		}
		c.SetUnavailable(nil)
	})
}

func canceledContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func TestWatcherRetriesFailedRead(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.create(0, "a:1", "", tiers.Persistent)
		f := &failingTier{Tier: c}
		m := c.memberWith(f)
		w, err := discovery.Watch(t.Context(), m, service)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		f.fail.Store(true)
		// An event on the service's znode makes the watcher read all instances again.
		c.do(0, tiers.Op{Kind: tiers.OpSetData, Path: service, Version: tiers.AnyVersion})
		synctest.Wait()
		c.create(0, "b:1", "", tiers.Persistent)
		c.remove("a:1")
		advance(time.Minute)
		wantInstances(t, w, "a:1")
		if !errors.Is(w.Err(), tiers.ErrStale) {
			t.Errorf("Err() = %v, want ErrStale", w.Err())
		}
		f.fail.Store(false)
		<-w.Changed()
		wantInstances(t, w, "b:1")
		if w.Err() != nil {
			t.Errorf("Err() after recovery = %v, want nil", w.Err())
		}
	})
}

func TestWatcherAppliesBurstOfChanges(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := c.watch(t)
		defer w.Close()
		c.create(0, "seed:1", "", tiers.Persistent)
		for i := range 300 {
			c.create(0, fmt.Sprintf("i-%03d", i), "data", tiers.Persistent)
			if i%3 == 0 {
				c.remove(fmt.Sprintf("i-%03d", i))
			}
		}
		synctest.Wait()
		if n := len(w.Instances()); n != 201 {
			t.Errorf("%d instances, want 201", n)
		}
	})
}

func TestClosedWatcherKeepsItsInstances(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.create(0, "a:1", "", tiers.Persistent)
		w := c.watch(t)
		w.Close()
		w.Close()
		if _, open := <-w.Changed(); open {
			t.Error("Changed is open after Close, want it closed")
		}
		c.remove("a:1")
		wantInstances(t, w, "a:1")
	})
}

func TestWatchRejectsInvalidPaths(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for _, bad := range []string{"", "/", "services", "/services/"} {
			if _, err := discovery.Watch(t.Context(), c.member(), bad); !errors.Is(err,
				tiers.ErrBadArguments) {
				t.Errorf("Watch(%q) = %v, want ErrBadArguments", bad, err)
			}
		}
	})
}
