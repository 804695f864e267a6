package eventual

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/format/servicemarker"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// catchUpInterval is the interval at which a journal that has failed is checked for its recovery.
const catchUpInterval = 100 * time.Millisecond

// journalWait delays the result of a write until the journal has it on disk, so that it survives a
// crash of the member. Registrations never wait; see writer.mustSave.
//
// The tier must outlive a bad disk, so the wait has two states:
//
//   - Normally, each batch of writes waits for one sync of the journal, for at most maxDelay.
//   - If that sync fails or is late, the journal is behind. The batch and all later writes are
//     acknowledged without waiting, and a crash can lose them. The journal has caught up when a sync
//     succeeds within maxDelay, so a disk that stays slow does not delay every other batch.
//
// A sync covers all earlier records. A write that has waited successfully therefore never depends
// on one that a crash can lose, such as the create of its parent.
type journalWait struct {
	journal    *journal
	behind     atomic.Bool
	fellBehind notify.Signal
	grew       notify.Signal

	mu   sync.Mutex
	next []*delayedResult // the next batch, oldest first; guarded by mu
}

func newJournalWait(j *journal) *journalWait {
	return &journalWait{journal: j, fellBehind: notify.NewSignal(), grew: notify.NewSignal()}
}

// add implements resultWait. The writes that arrive during one sync share the next.
func (w *journalWait) add(d *delayedResult) {
	w.mu.Lock()
	w.next = append(w.next, d)
	w.mu.Unlock()
	w.grew.Set()
}

// run serves the results until ctx is done, and then the remaining ones. The tier must reject
// writes by then.
func (w *journalWait) run(ctx context.Context) {
	for w.grew.Wait(ctx) == nil {
		w.serveBatch(ctx)
	}
	w.serveBatch(ctx)
}

func (w *journalWait) serveBatch(ctx context.Context) {
	w.mu.Lock()
	batch := w.next
	w.next = nil
	w.mu.Unlock()
	if len(batch) == 0 {
		return
	}

	// Closing the tier does not end the wait.
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), batch[0].applied.Add(maxDelay))
	defer cancel()
	w.sync(ctx)
	for _, d := range batch {
		d.endWait()
	}
}

func (w *journalWait) sync(ctx context.Context) {
	if w.behind.Load() {
		return
	}
	if err := w.journal.sync(ctx); err != nil {
		w.behind.Store(true)
		w.journal.log.Warn("the eventual tier's journal is behind, so writes are acknowledged before they are on disk, and a crash can lose them: check the disk",
			"file", w.journal.path, "timeout", maxDelay, "err", err)
		w.fellBehind.Set()
	}
}

// catchUpLoop enables the wait again whenever the journal has caught up, until ctx is done.
func (w *journalWait) catchUpLoop(ctx context.Context) {
	for w.fellBehind.Wait(ctx) == nil {
		for !w.syncsInTime(ctx) {
			if ctx.Err() != nil {
				return
			}
		}
		w.behind.Store(false)
		w.journal.log.Info("the eventual tier's journal has caught up, so writes wait for the disk again",
			"file", w.journal.path)
	}
}

// syncsInTime syncs the journal, and reports whether that succeeded within maxDelay. It pauses
// after a failure.
func (w *journalWait) syncsInTime(ctx context.Context) bool {
	began := time.Now()
	if w.journal.sync(ctx) != nil {
		_ = retry.Sleep(ctx, catchUpInterval) // the caller checks ctx
		return false
	}
	return time.Since(began) < maxDelay
}

// mustSave reports whether op, which has written the given records, waits for the journal. That
// applies to every change of a non-ephemeral znode, except the create of a service directory. The
// caller must hold view.mu.
func (w *writer) mustSave(session tiers.SessionID, op *tiers.Op, records []*crdt.Record) bool {
	if op.Kind == tiers.OpCreate && w.createsServiceDirectory(session, op) {
		return false
	}
	return slices.ContainsFunc(records, func(r *crdt.Record) bool { return r.Owner() == 0 })
}

// createsServiceDirectory reports whether the create op makes a znode that only holds
// registrations, and that the next registration would create again. These are:
//
//   - A directory of package discovery, which has a marker.
//   - A container without data, as Curator and Spring Cloud create.
//   - A znode without data that the session's last ephemeral create has lacked as an ancestor. Both
//     AutoCreate and client libraries such as kazoo create parents only after that failure.
//
// Any other empty znode may carry information by its name, as a flag or a static registration does.
func (w *writer) createsServiceDirectory(session tiers.SessionID, op *tiers.Op) bool {
	switch {
	case len(op.Data) > 0:
		return string(op.Data) == servicemarker.Data
	case op.Mode == tiers.Container:
		return true
	}
	s := w.sessions[session]
	return s != nil && op.Mode == tiers.Persistent && strings.HasPrefix(s.parentless, op.Path+"/")
}

// trackParentless updates hosted.parentless with the outcome of txn. The caller must hold view.mu.
func (w *writer) trackParentless(txn *tiers.Txn, lacksParent bool) {
	op, s := &txn.Ops[0], w.sessions[txn.Session]
	if s == nil || op.Kind != tiers.OpCreate || !op.Mode.IsEphemeral() {
		return
	}
	s.parentless = ""
	if lacksParent {
		s.parentless = op.Path
	}
}
