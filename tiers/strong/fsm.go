package strong

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// fsm is the state machine that raft applies entries to. Its methods run on raft's one apply
// goroutine, so they are the only writer of the tree.
type fsm struct {
	*engine
	tree          *tree.Tree
	zxid, applied *watermark
	self          *registration
	backlog       *order.Backlog
	outbox        *order.Outbox
	queue         *order.Queue
	placed        *placedReads
	notifier      *notifier
	restores      *restores
	cleaner       *sessionCleaner
	snapshotter   *snapshotter
	metrics       *metrics
	sequenceOf    func(n, last uint64, same bool) sequence

	progress  applyProgress
	installed atomic.Int32 // snapshots of the leader since the last entry was applied
	// Why the newest snapshot could not be read; written only while raft starts.
	restoreErr error
}

var (
	_ raft.ConfigurationStore = (*fsm)(nil)
	_ raft.BatchingFSM        = (*fsm)(nil)
)

// decodeAhead is the number of entries from which on a goroutine of its own decodes them: a member
// that replays its log, or catches up, gets hundreds at once.
const decodeAhead = 8

// ApplyBatch applies committed entries. Its results are not used: callers are answered by the
// outbox.
func (f *fsm) ApplyBatch(ls []*raft.Log) []any {
	next := func(l *raft.Log) decoded { return decode(l) }
	if len(ls) >= decodeAhead {
		ahead := make(chan decoded, decodeAhead)
		go func() { // it ends with the last entry, which is taken below
			for _, l := range ls {
				ahead <- decode(l)
			}
		}()
		next = func(*raft.Log) decoded { return <-ahead }
	}
	defer f.progress.done()
	for i, l := range ls {
		if i%progressInterval == 0 {
			f.progress.record(l.Index)
		}
		if d := next(l); l.Type == raft.LogConfiguration {
			f.StoreConfiguration(l.Index, raft.Configuration{})
		} else {
			f.applyDecoded(l, d)
		}
	}
	return make([]any, len(ls))
}

// decoded is a decoded entry of the log, or why it could not be decoded.
type decoded struct {
	e   *tree.Entry
	err error
}

func decode(l *raft.Log) (d decoded) {
	if l.Type == raft.LogCommand {
		d.e, d.err = tree.DecodeEntry(l.Data)
	}
	return d
}

// Apply applies one entry.
func (f *fsm) Apply(l *raft.Log) any {
	f.ApplyBatch([]*raft.Log{l})
	return nil
}

// applyDecoded applies one entry. Behind one that it can't read it applies nothing any more:
// another member may be able to, and the trees would differ.
func (f *fsm) applyDecoded(l *raft.Log, d decoded) {
	<-f.started
	f.installed.Store(0)
	if f.cfg.firstRelease && d.err == nil && max(f.tree.Level(), d.e.Level) > tree.FirstLevel {
		d.err = tree.ErrVersion
	}
	switch {
	case f.disk.Damage() != nil:
		return
	case errors.Is(d.err, tree.ErrVersion):
		why := fmt.Errorf(
			"entry %d of the log is of a newer version than this program: %w", l.Index, d.err,
		)
		f.disk.Spoil(why, "start the version that the others run")
		return
	case d.err != nil:
		why := fmt.Errorf("%w: entry %d of the log: %w", ErrCorrupt, l.Index, d.err)
		f.disk.Spoil(why, disk.StartEmpty)
		return
	}
	f.announceCommit(l) // first, so that all members apply it at the same time
	f.apply(l, d.e)
	f.snapshotter.unsaved.add(d.e, len(l.Data))
	f.publish(l.Index)
	if d.e.TermStart != nil {
		f.announceCommit(l) // it did not lead before
	}
}

// committed, at the leader, lets the next entry go and tells the followers of the commit.
func (f *fsm) announceCommit(l *raft.Log) {
	if term := f.leaderTerm(); term != 0 {
		f.queue.Landed()
		f.notifier.committed(l, term)
	}
}

// StoreConfiguration lets the applied index reach configuration entries too: with it, every index
// up to the commit index of a leader that has committed its term-start arrives here.
func (f *fsm) StoreConfiguration(index uint64, _ raft.Configuration) {
	if f.disk.Damage() == nil {
		f.publish(index)
	}
}

// registered notes the number of this member: from now on it can send.
func (f *fsm) registered(n uint32) {
	if f.self.registered(n) {
		f.outbox.Signal()
	}
}

func (f *fsm) publish(index uint64) {
	f.zxid.advance(uint64(f.tree.Zxid()))
	f.applied.advance(index)
}

func (f *fsm) apply(l *raft.Log, e *tree.Entry) {
	own := f.self.origin()
	applyPreamble(f.tree, e)
	f.tree.Fetch(e)
	for i := range e.Batches {
		b := &e.Batches[i]
		if b.Origin == own && own.Member != 0 {
			f.applyOwn(e.At, b)
		} else {
			applyBatch(f.tree, e.At, b)
		}
	}
	applyCommands(f.tree, e)
	if len(e.Settings) > 0 {
		f.notifySettings()
	}
	if r := e.Register; r != nil {
		n := f.tree.Register(r.Name, r.Identity)
		if r.Name == f.cfg.Name && r.Identity == f.cfg.Identity {
			f.registered(n)
		}
	}
	if e.Stage != nil {
		f.restores.apply(e.At, e.Stage)
	}
	if e.TermStart != nil {
		f.tree.StartTerm()
		f.restores.notifyStep(nil, stepResult{lost: true})
	}
	if s := e.TermStart; s != nil && s.Member == f.cfg.Name {
		f.lead.started(l.Term)
		f.metrics.leads()
		f.outbox.Signal()
	}
	f.cleaner.wakeIfPending()
}

// begin applies the parts of an entry that decide how the rest is applied.
func applyPreamble(t *tree.Tree, e *tree.Entry) {
	if e.Level > tree.FirstLevel {
		t.Raise(e.Level)
	}
	t.EnforceQuota(e.EnforceQuota)
}

// applyRest applies everything but txns.
func applyCommands(t *tree.Tree, e *tree.Entry) {
	if len(e.Settings) > 0 {
		t.SetSettings(e.Settings)
	}
	if e.History != nil {
		t.SetHistory(e.History)
	}
	if len(e.Expire) > 0 {
		t.Expire(e.At, e.Expire)
	}
	if len(e.Reap) > 0 {
		t.Reap(e.At, e.Reap)
	}
	if len(e.Standings) > 0 {
		t.SetStandings(e.Standings)
	}
	if len(e.Config) > 0 {
		t.Configure(e.At, e.Config)
	}
	if len(e.Seal) > 0 {
		t.Seal(e.Seal)
	}
	if len(e.Key) > 0 {
		t.SetKey(e.Key)
	}
}

// applyBatch applies another member's txns.
func applyBatch(t *tree.Tree, at int64, b *tree.Batch) {
	for i := range b.Txns {
		err := t.ApplyFor(at, b.Origin, b.First+uint64(i), &b.Txns[i])
		if errors.Is(err, tree.ErrGap) || errors.Is(err, tree.ErrOldIncarnation) {
			return
		}
	}
}

// sequence says whether a txn of this member is the next one.
type sequence uint8

const (
	inOrder  sequence = iota
	isRepeat          // a repeat
	isGap             // a gap: what came before was lost with a leader
)

// sequenceOf returns that of txn n, where last is the last one that is applied. same: last is of
// this start.
func sequenceOf(n, last uint64, same bool) sequence {
	switch {
	case n <= last && same:
		return isRepeat
	case n > last+1:
		return isGap
	}
	return inOrder
}

// applyOwn applies this member's txns, runs the reads placed between them, and answers both.
func (f *fsm) applyOwn(at int64, b *tree.Batch) {
	for i := range b.Txns {
		n := b.First + uint64(i)
		inc, last := f.tree.Last(b.Origin.Member)
		if inc < b.Origin.Incarnation {
			last = 0
		}
		switch f.sequenceOf(n, last, inc == b.Origin.Incarnation) {
		case isRepeat:
			continue
		case isGap:
			f.outbox.Rewind()
			return
		}
		f.outbox.Applying.Lock()
		before := f.outbox.PlacedBefore(n)
		views := f.placed.readAll(before)
		receipt, err := f.tree.Apply(at, b.Origin, n, &b.Txns[i])
		f.outbox.Applying.Unlock()

		completeReads(before, views)
		if errors.Is(err, tree.ErrRepeat) {
			continue
		}
		pending, after := f.outbox.Answer(n)
		if pending != nil {
			pending.Complete(receipt, err)
		}
		completeReads(after, f.placed.readAll(after))
	}
	f.backlog.Answered()
}

// whyNoStart adds to raft's error why no snapshot could be read, if that is it.
func (f *fsm) explainStartError(err error) error {
	if f.restoreErr == nil {
		return err
	}
	return withRemedy(fmt.Errorf("%w: %w: %w", ErrCorrupt, err, f.restoreErr))
}

// tellSettings calls Config.OnSettings with the settings, if there are any.
func (f *fsm) notifySettings() {
	if b := f.tree.Settings(); len(b) > 0 && f.cfg.OnSettings != nil {
		f.cfg.OnSettings(b)
	}
}
