//go:build integration || long

package main

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/server"
	"github.com/strata-coord/strata/tiers"
)

// blockingWatcher blocks the goroutine that applies the log, which holds the tree's lock.
type blockingWatcher struct {
	entered, release chan struct{}
}

func (k *blockingWatcher) Notify(tiers.Event) {
	close(k.entered)
	<-k.release
}

// TestStatusNamesGoroutineThatStallsMember covers a locked tree and a stuck state machine.
func TestStatusNamesGoroutineThatStallsMember(t *testing.T) {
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
		return runCombined("status", "--admin", srv.Addrs().Admin.String())
	}
	awaitHealthy := func() {
		t.Helper()
		var text string
		polltest.Until(t, "the member is healthy", 20*time.Millisecond, time.Minute, func() bool {
			var code int
			text, code = status()
			return code == 0
		})
		if strings.Contains(text, "hangs") {
			t.Errorf("status of a healthy member = %s, want no hangs", text)
		}
	}
	awaitHealthy()

	k := &blockingWatcher{make(chan struct{}), make(chan struct{})}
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
		"it may be held by goroutine ", ".(*blockingWatcher).Notify [chan receive]", "\nas of "} {
		if code != int(cli.ExitUnhealthy) || !strings.Contains(text, want) {
			t.Errorf("status with a locked tree: exit %d, want unhealthy with %q: %s",
				code, want, text)
		}
	}
	close(k.release)
	if _, err := p.Wait(t.Context()); err != nil {
		t.Error(err)
	}
	awaitHealthy()

	release, hangs := make(chan struct{}), false
	for !hangs {
		var registered atomic.Bool
		late := make(chan bool, 1)
		submit(tiers.Op{Kind: tiers.OpSetData, Path: "/a",
			Version: tiers.AnyVersion}).Then(func(tiers.Receipt, error) {
			x := registered.Load() // if false, this may be the test's own goroutine
			if late <- x; x {
				<-release
			}
		})
		registered.Store(true)
		hangs = <-late
	}
	polltest.Until(t, "the stall is reported", 100*time.Millisecond, time.Minute, func() bool {
		text, _ = status()
		return strings.Contains(text, "the state machine is stuck at log entry")
	})
	if !strings.Contains(text, ": see goroutine ") ||
		!strings.Contains(text, "client requests may be delayed") {
		t.Errorf("status with a stuck state machine = %s, want the goroutine and a warning", text)
	}
	close(release)
	awaitHealthy()
}
