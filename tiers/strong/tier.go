package strong

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// Tier is one member's part of the strong tier. It implements tiers.Tier; its methods may be called
// concurrently.
//
// It holds the parts, and Open connects them. Each part has its own state and, where it needs one,
// its own lock; the package's documentation has the order of the locks.
type Tier struct {
	*engine
	stores *Stores
	tree   *tree.Tree
	server *peernet.Server // answers the other members

	stored  watermark // raft index of what the log has; it does not fall when entries are cut off
	applied watermark // raft index of what the tree has
	zxid    watermark // of the tree

	fsm       *fsm                 // raft's
	transport *transport.Transport // raft's
	raftLog   *disk.Log
	rpcFilter *rpcFilter
	notifier  *notifier

	elections *elections
	terms     *terms
	members   *members
	self      *registration

	backlog  *order.Backlog
	outbox   *order.Outbox
	queue    *order.Queue
	sender   *sender
	proposer *proposer
	timeouts *timeouts

	fresh     *freshness
	placed    *placedReads
	rounds    *readRounds
	readIndex *readIndex
	mode      *readOnlyMode
	placer    *readPlacer

	heartbeats *heartbeats
	expiry     *expiry
	cleaner    *sessionCleaner
	observers  *observers

	reaper      *reaper
	restores    *restores
	seals       *seals
	snapshotter *snapshotter
	recorder    *indexRecorder
	space       *spaceMonitor
	metrics     *metrics
	traces      *traces // nil: nobody is told

	hooks

	*feeds

	stop context.CancelFunc
	done sync.Once
}

// steps are functions of the parts that tests replace: see bugInjector.
type hooks struct {
	enqueue       func(txn tiers.Txn, size int, now time.Time, from tree.Origin) *tiers.Pending
	placeOf       func(p *tiers.Pending, session tiers.SessionID) (number uint64, read bool)
	sequenceOf    func(n, last uint64, same bool) sequence
	configured    func(raft.Configuration) // is told of each configuration before raft goes by it
	checkEntry    func(command []byte) error
	checkSnapshot func(io.Reader) error
}

var _ tiers.Tier = (*Tier)(nil)

// Close stops this member's part: what waits is answered with ErrClosed (its outcome is unknown if
// it was sent). Leadership is not handed over: see Handover.
func (t *Tier) Close() error {
	var errs []error
	t.done.Do(func() {
		t.feeds.feeder.Close()
		txns, reads := t.outbox.Close(errClosed)
		t.backlog.Close()
		for _, p := range txns {
			p.Complete(tiers.Receipt{}, p.Unknown(errClosed))
		}
		for _, f := range reads {
			f.Pending.Complete(tiers.Receipt{}, errClosed)
		}
		t.stop()
		t.disk.Close()
		ended := t.raft.Shutdown()
		t.transport.Disconnect() // raft waits for what it has under way
		errs = append(errs, ended.Error())
		close(t.ended)
		errs = append(errs, t.server.Close(), t.peers.Close(), t.transport.Close())
		t.work.Wait()
		t.recorder.record()
		errs = append(
			errs, t.disk.Do(disk.OfAll, true, func(*disk.Flight) error { return t.stores.close() }),
		)
	})
	return errors.Join(errs...)
}

// Number returns this member's number in the cluster, for ever, and the number of this start. ok is
// false until it is registered.
func (t *Tier) Number() (member, incarnation uint32, ok bool) {
	n := t.self.number.Load()
	return n, t.stores.Incarnation, n != 0
}

// Contract returns what the tier promises: the same for every path.
func (t *Tier) Contract(string) tiers.Contract {
	return tiers.Contract{
		Tier: "strong", Linearizable: true, Conditional: true, Multi: true, Sequential: true,
		Ephemeral: true, Expiring: true, ACLs: true, ReplicatedZxids: true, Histories: true,
	}
}

// Key returns the cluster's secret, the same on every member for ever; nil until the first leader
// has drawn it.
func (t *Tier) Key() []byte { return t.tree.Key() }

// Wait returns when this member is registered and has applied what was committed when it asked.
func (t *Tier) Wait(ctx context.Context) error {
	select {
	case <-t.self.done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for {
		moved := t.lead.changed()
		err := tiers.Sync(ctx, t, "/")
		if !errors.Is(err, tiers.ErrUnavailable) {
			return err
		}
		select {
		case <-moved:
		case <-time.After(t.cfg.Heartbeat):
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}
