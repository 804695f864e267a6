package discoverygrpc_test

import (
	"fmt"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/serviceconfig"

	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// countingConn counts a resolver's updates.
type countingConn struct {
	resolver.ClientConn
	updates atomic.Int32
}

func (c *countingConn) UpdateState(resolver.State) error { c.updates.Add(1); return nil }

func (*countingConn) ParseServiceConfig(string) *serviceconfig.ParseResult {
	return new(serviceconfig.ParseResult)
}

func TestOnlyChangesOfAddressesUpdateChannelImmediately(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const instances, port = 200, `,"ports":{"grpc":2}`
		x, conn := newTree(t), new(countingConn)
		put := func(n int, more string) { x.put(t, &server{addr: fmt.Sprintf("host%d:1", n)}, more) }
		for n := range instances {
			put(n, port)
		}
		builder := &discoverygrpc.Builder{Node: x, Port: "grpc"}
		r, err := builder.Build(resolver.Target{URL: url.URL{Path: dir}}, conn, resolver.BuildOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()

		for n := range instances {
			advance(time.Second / instances)
			put(n, port+`,"load":0.5`)
		}
		synctest.Wait()
		if n := conn.updates.Swap(0); n < 9 || n > 12 {
			t.Errorf("%d load reports in a second caused %d updates, want about 10", instances, n)
		}

		for name, change := range map[string]func(){
			"a drain":        func() { put(0, port+`,"state":"draining"`) },
			"a new port":     func() { put(1, `,"ports":{"grpc":3}`) },
			"a registration": func() { put(instances, port) },
			"a removal": func() {
				tiers.Do(t.Context(), x.tier, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete,
					Path: dir + "/host2:1", Version: tiers.AnyVersion}}})
			},
		} {
			change()
			advance(10 * time.Millisecond)
			if n := conn.updates.Swap(0); n != 1 {
				t.Errorf("%s caused %d immediate updates, want 1", name, n)
			}
		}

		put(3, port+`,"load":0.9`)
		advance(time.Minute)
		if n := conn.updates.Load(); n != 1 {
			t.Errorf("a last load report caused %d updates, want 1", n)
		}
	})
}

func TestGracefulDeployBesideLoadReportsFailsNoCall(t *testing.T) {
	t.Parallel()
	const size = 4
	withFleet(t, 2*size, func(t *testing.T, x *fleet) {
		old, next := x.instances[:size], x.instances[size:]
		for _, i := range next {
			x.put(t, &i.server, `,"state":"draining"`)
		}
		c := x.connect("")
		defer c.Close()
		for n := range size {
			x.put(t, &next[n].server, "")
			x.put(t, &old[n].server, `,"load":0.5`)
			failed := c.countFailures(10, callTimeout)
			x.put(t, &old[n].server, `,"state":"draining"`)
			failed += c.countFailures(10, callTimeout)
			synctest.Wait()
			c.wantCalls(old[n], 0, "after the drain")
			old[n].grpc.Stop()
			if failed > 0 {
				t.Errorf("%d calls failed while %s was replaced, want 0", failed, old[n].addr)
			}
		}
	})
}
