package zkcompat_test

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

// slowValidator is a tier that blocks in Submit for the value "slow", until finish is called.
type slowValidator struct {
	tiers.Tier
	started  atomic.Int32
	finished chan struct{}
	finish   func()
}

func newSlowValidator() *slowValidator {
	finished := make(chan struct{})
	return &slowValidator{finished: finished, finish: sync.OnceFunc(func() { close(finished) })}
}

func hasSlowValue(op *tiers.Op) bool { return string(op.Data) == "slow" }

func (v *slowValidator) install(cfg *testConfig) {
	v.Tier, cfg.Tier = cfg.Tier, v
	cfg.Turns = turns.NewNode()
	cfg.Turns.SetValidates(hasSlowValue)
}

func (v *slowValidator) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if hasSlowValue(&txn.Ops[0]) {
		v.started.Add(1)
		<-v.finished
	}
	return v.Tier.Submit(ctx, txn)
}

func TestValidationDelaysOnlyLaterRequestsOfItsConnection(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the clients share one event loop
	forEachIOMode(t, func(t *testing.T, mode option) {
		v := newSlowValidator()
		defer v.finish()
		ts := newTestServer(t, mode, v.install)
		writer, other := ts.connect(), ts.connect()
		earlier := writer.sendOp(create("/a", ""))
		later := []int32{
			writer.sendOp(create("/a/b", "slow")), writer.sendOp(create("/a/b/c", "slow")),
			writer.sendOp(remove("/a/b/c")),
		}
		ts.waitFor("the validation starts", func() bool { return v.started.Load() == 1 })
		writer.expectReply(earlier, jute.CodeOK)
		other.do(ephemeral("/lock"), jute.CodeOK)
		ts.connect().do(exists("/a/b", false), jute.CodeNoNode)

		v.finish()
		for _, xid := range later {
			writer.expectReply(xid, jute.CodeOK)
		}
	})
}

func TestWaitingValidationIsSkippedIfItsConnectionCloses(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // one validation runs at a time
	v := newSlowValidator()
	defer v.finish()
	ts := newTestServer(t, v.install)
	if !ts.server.HasEventLoops() {
		t.Skip("only event loops limit validations")
	}
	first, second := ts.connect(), ts.connect()
	xid := first.sendOp(create("/first", "slow"))
	ts.waitFor("the validation starts", func() bool { return v.started.Load() == 1 })
	second.sendOp(create("/second", "slow"))
	ts.waitFor("both writes arrive", func() bool { return ts.server.Stats().Outstanding == 2 })
	ts.resume(second, 0).do(exists("/second", false), jute.CodeNoNode)

	v.finish()
	first.expectReply(xid, jute.CodeOK)
	second.expectClosed()
	if n := v.started.Load(); n != 1 {
		t.Errorf("%d validations have started, want 1", n)
	}
}
