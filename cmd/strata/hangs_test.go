package main

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
	"github.com/strata-coord/strata/tiers"
)

// keeper is a watcher that keeps the goroutine that applies the log, and the lock of the tree.
type keeper struct {
	entered, until chan struct{}
}

func (k *keeper) Notify(tiers.Event) {
	close(k.entered)
	<-k.until
}

// While the tree is locked, or the state machine hangs, strata status says so and who does it.
func TestStatusOfAMemberThatHangs(t *testing.T) {
	srv, err := server.Listen(server.Config{AdminListen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
	}()
	node, err := srv.OpenNode(t.Context(),
		coord.Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	status := func() (string, int) {
		return ask("status", "--admin", srv.Addrs().Admin.String())
	}
	well := func() {
		t.Helper()
		text, code := status()
		for ; code != 0 && t.Context().Err() == nil; text, code = status() {
			<-time.After(20 * time.Millisecond)
		}
		if strings.Contains(text, "hangs") {
			t.Errorf("a member that is well: %s", text)
		}
	}
	well()

	k := &keeper{make(chan struct{}), make(chan struct{})}
	if err := node.Tier().AddWatch("/a", tiers.ScopeData, k); err != nil {
		t.Fatal(err)
	}
	submit := func(op tiers.Op) *tiers.Pending {
		return node.Tier().Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{op}})
	}
	p := submit(tiers.Op{Kind: tiers.OpCreate, Path: "/a", ACL: tiers.OpenACL})
	<-k.entered
	text, code := status()
	for _, want := range []string{"service   not ready: this member is stalled\n",
		"for a lock of tree.Tree",
		"it may be held by goroutine ", ".(*keeper).Notify [chan receive]", "\nas of "} {
		if code != int(cli.ExitUnhealthy) || !strings.Contains(text, want) {
			t.Errorf("the tree is locked: exit %d, without %q: %s", code, want, text)
		}
	}
	close(k.until)
	if _, err := p.Wait(t.Context()); err != nil {
		t.Error(err)
	}
	well()

	until, hangs := make(chan struct{}), false
	for !hangs {
		var registered atomic.Bool
		late := make(chan bool, 1)
		submit(tiers.Op{Kind: tiers.OpSetData, Path: "/a",
			Version: tiers.AnyVersion}).Then(func(tiers.Receipt, error) {
			x := registered.Load() // else it may be this goroutine that would wait
			if late <- x; x {
				<-until
			}
		})
		registered.Store(true)
		hangs = <-late
	}
	for text = ""; !strings.Contains(text, "the state machine is stuck at log entry"); {
		<-time.After(100 * time.Millisecond)
		text, _ = status()
	}
	if !strings.Contains(text, ": see goroutine ") ||
		!strings.Contains(text, "client requests may be delayed") {
		t.Errorf("the state machine hangs: %s", text)
	}
	close(until)
	well()
}
