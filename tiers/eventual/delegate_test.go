package eventual

import (
	"fmt"
	"log/slog"
	"net"
	"testing"

	"github.com/hashicorp/memberlist"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// memberlist calls its delegates with its locks held, so a delegate that blocks or calls memberlist
// would deadlock. Here there is no memberlist, and no goroutine consumes the notifications.
func TestDelegatesNeitherBlockNorCallMemberlist(t *testing.T) {
	faketime.Test(t, func(t *testing.T) { // synctest detects a blocked delegate
		tier := &Tier{cfg: Config{Name: "m1", Meta: []byte("voter")},
			log: slog.New(slog.DiscardHandler), origin: crdt.Origin{Name: "m1", Incarnation: 1}}
		g, err := newGossip(tier)
		if err != nil {
			t.Fatal(err)
		}
		if g.list != nil {
			t.Fatal("newGossip created a memberlist, want none")
		}
		meta := g.NodeMeta(512)
		if len(meta) == 0 || g.NodeMeta(len(meta)-1) != nil {
			t.Errorf("NodeMeta(512) returned %d bytes, want some, and nil for a smaller limit",
				len(meta))
		}
		for i := range 100 {
			n := &memberlist.Node{Name: fmt.Sprint("m", i), Addr: net.IPv4(10, 0, 0, byte(i)),
				Port: 7400, Meta: meta}
			g.NotifyJoin(n)
			g.NotifyUpdate(n)
			g.NotifyConflict(n, &memberlist.Node{Name: n.Name, Addr: net.IPv4(10, 0, 1, byte(i)),
				Port: 7400, Meta: meta})
			g.NotifyLeave(n)
			g.NotifyMsg([]byte("x"))
			g.MergeRemoteState(nil, true)
			if b := g.GetBroadcasts(0, 1400); b != nil {
				t.Errorf("GetBroadcasts() = %q, want nil", b)
			}
			if b := g.LocalState(true); b != nil {
				t.Errorf("LocalState() = %q, want nil", b)
			}
		}
		if ms := g.members(); len(ms) != 100 || ms[0].State != Dead {
			t.Errorf("recorded %d members starting with %+v, want 100 dead members",
				len(ms), ms[:min(1, len(ms))])
		}
		if n := len(g.moved); n != 1 {
			t.Errorf("pending signals = %d, want 1", n)
		}
	})
}
