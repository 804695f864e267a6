package coord

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// awaitMode waits until n.ReadOnly() equals readOnly.
func awaitMode(t *testing.T, n *Node, readOnly bool) {
	t.Helper()
	late := time.After(30 * time.Second)
	for {
		changed := n.ReadOnlyChanged()
		if n.ReadOnly() == readOnly {
			return
		}
		select {
		case <-changed:
		case <-late:
			t.Fatalf("%s: timed out waiting for ReadOnly() = %v", n.Name(), readOnly)
		}
	}
}

// A partitioned member serves local reads on every route, accepts writes that need no quorum, and
// keeps its sessions until the partition heals.
func TestPartitionedMemberServesReadOnlyClients(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testPartitionedMemberServesReadOnlyClients)
}

func testPartitionedMemberServesReadOnlyClients(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	var ips []string
	for _, n := range ns {
		ips = append(ips, strings.TrimSuffix(n.Addr().String(), ":7400"))
	}
	isolated, other := ns[0], ns[1]
	leases := make([]tiers.Lease, 2)
	for i := range leases {
		var err error
		if leases[i], err = isolated.Sessions().Open(t.Context(), 10*time.Second,
			func(cause error) { t.Errorf("session %d was detached: %v", i, cause) }); err != nil {
			t.Fatal(err)
		}
	}
	for _, parent := range []string{"/locks", "/config"} {
		do(t, isolated.Tier(), 0, create(parent, tiers.Persistent))
		do(t, isolated.Tier(), leases[0].ID, create(parent+"/kept", tiers.Ephemeral))
		do(t, isolated.Tier(), leases[1].ID, create(parent+"/closed", tiers.Ephemeral))
	}
	w.net.Partition(ips[:1], ips[1:])
	awaitMode(t, isolated, true)
	if other.ReadOnly() || !isolated.Status().ReadOnly {
		t.Errorf("ReadOnly = %v in the majority and %v at the isolated member, want false and true",
			other.ReadOnly(),
			isolated.Status().ReadOnly)
	}
	for _, path := range []string{"/", "/locks", "/config", "/services"} {
		v, err := isolated.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren,
			Local: true})
		if err != nil || path == "/locks" && !slices.Equal(v.Children, []string{"closed", "kept"}) {
			t.Errorf("local children of %s = %v, %v, want the state from before the partition",
				path, v.Children, err)
		}
	}
	do(t, isolated.Tier(), leases[0].ID, create("/services/kept", tiers.Ephemeral))
	if err := isolated.ReadyErr(); err != nil {
		t.Errorf("ReadyErr() = %v, want nil", err)
	}
	fresh, err := isolated.Sessions().Open(t.Context(), 10*time.Second,
		func(cause error) { t.Errorf("the new session was detached: %v", cause) })
	if err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	if _, err := isolated.Sessions().Close(t.Context(), leases[1]).Wait(t.Context()); err != nil ||
		time.Since(begin) > time.Second {
		t.Errorf("Close of a session = %v after %v, want success within 1s", err, time.Since(begin))
	}

	w.net.Heal()
	awaitMode(t, isolated, false)
	do(t, isolated.Tier(), fresh.ID, create("/locks/new", tiers.Ephemeral))
	for _, n := range ns {
		until(t, "the closed session has ended", func() bool {
			_, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/locks/closed"})
			return errors.Is(err, tiers.ErrNoNode)
		})
		for _, path := range []string{"/locks/kept", "/config/kept", "/services/kept",
			"/locks/new"} {
			until(t, path+" exists", func() bool {
				_, err := n.Tier().Read(t.Context(), tiers.Query{Path: path})
				return err == nil
			})
		}
	}
}
