package coord

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// All members restart at new addresses, as containers do, and recognize each other by name.
func TestClusterRecoversAfterAllAddressesChange(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testClusterRecoversAfterAllAddressesChange)
}

func testClusterRecoversAfterAllAddressesChange(t *testing.T, w *testNetwork) {
	var ns []*Node
	var dirs, join []string
	for i := range 3 {
		dirs = append(dirs, t.TempDir())
		ns = append(ns, w.addNode(Config{Name: fmt.Sprintf("m%d", i), Dir: dirs[i],
			Join: join, BootstrapExpect: 3, Tick: 500 * time.Millisecond}))
		join = append(join, ns[i].Addr().String())
	}
	ready(t, ns...)
	do(t, ns[0].Tier(), 0, create("/kept", tiers.Persistent))
	for _, n := range ns {
		old := n.Addr().String()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		taken, err := n.member().cfg.Network.Listen(old) // an unrelated process takes the address
		if err != nil {
			t.Fatal(err)
		}
		var strangers sync.WaitGroup
		strangers.Go(func() {
			for {
				c, err := taken.Accept()
				if err != nil {
					return
				}
				c.Close()
			}
		})
		t.Cleanup(func() { taken.Close(); strangers.Wait() })
	}
	ns, join = nil, nil
	for i := range 3 {
		n := w.addNode(Config{Name: fmt.Sprintf("m%d", i), Dir: dirs[i],
			Join: join, BootstrapExpect: 3, Tick: 500 * time.Millisecond})
		ns, join = append(ns, n), append(join, n.Addr().String())
	}
	ready(t, ns...)
	for i, n := range ns {
		if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/kept"}); err != nil {
			t.Errorf("Read(/kept) at m%d: %v", i, err)
		}
		do(t, n.Tier(), 0, create(fmt.Sprintf("/new%d", i), tiers.Persistent))
	}
}
