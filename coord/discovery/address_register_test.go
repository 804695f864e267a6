package discovery_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

// loopbackAgent is a node that reaches its cluster over loopback, so that a wildcard can be
// resolved on any test machine.
type loopbackAgent struct{ *member }

func (loopbackAgent) From() netip.Addr { return netip.MustParseAddr("127.0.0.1") }

func TestUnusableAddressIsListedButNeverPicked(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.create(0, "x", `{"addr":"0.0.0.0:80"}`, tiers.Persistent)
		w := c.watch(t)
		defer w.Close()
		if i := w.Set().Get("x"); i == nil || i.Ready() || !strings.Contains(i.Why, "wildcard") {
			t.Errorf("instance = %+v, want it listed as not ready because of the wildcard", i)
		}
		if i, err := w.Pick(); !errors.Is(err, discovery.ErrNoInstance) {
			t.Errorf("Pick() = %+v, %v, want ErrNoInstance", i, err)
		}
	})
}

func TestRegisterResolvesOrRejectsAddress(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := loopbackAgent{c.member()}
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r, err := discovery.Register(t.Context(), m, service, discovery.Instance{Addr: "[::]:80"})
		if err != nil {
			t.Fatal(err)
		}
		defer unregister(t, r)
		registered := func(port string) discovery.Instance {
			t.Helper()
			synctest.Wait()
			all := w.Instances()
			if len(all) != 1 || all[0].State != discovery.Passing ||
				!strings.HasSuffix(all[0].Addr, port) || discovery.CheckAddr(all[0].Addr) != nil {
				t.Fatalf("got %+v, want one usable address with port %s", all, port)
			}
			return all[0]
		}
		if i := registered(":80"); i.ID != i.Addr {
			t.Errorf("default ID is %q, want the resolved address %q", i.ID, i.Addr)
		}
		if err := r.Update(t.Context(), func(i *discovery.Instance) { i.Addr = ":81" }); err != nil {
			t.Fatal(err)
		}
		for _, addr := range []string{"a:0", "[::]:0", "224.0.0.1:80", "a", "a b:80"} {
			_, err := discovery.Register(t.Context(), m, service, discovery.Instance{Addr: addr})
			if !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Register(%q) = %v, want ErrBadArguments", addr, err)
			}
			err = r.Update(t.Context(), func(i *discovery.Instance) { i.Addr = addr })
			if !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Update(%q) = %v, want ErrBadArguments", addr, err)
			}
		}
		registered(":81")
	})
}
