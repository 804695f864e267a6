package strong

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

// Snapshot captures the tree in constant time. The tree continues to apply entries while Persist
// streams the captured state.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.disk.Damage(); err != nil {
		return nil, err // Raft would label the snapshot with entries that were never applied
	}
	if f.tree.Staging() {
		return nil, errors.New(
			"strong: cannot take a snapshot while a backup is being restored",
		)
	}
	if err := f.snapshotter.reclaimer.checkSpace(); err != nil {
		return nil, err
	}
	s, err := f.tree.Snapshot()
	if err != nil {
		f.snapshotter.backup.requestRelease()
		return nil, fmt.Errorf("strong: take a snapshot: %w", err)
	}
	f.snapshotter.reclaimer.writing.Store(true)
	return &snapshot{
		t: f, s: s, z: f.tree.Zxid(), e: f.snapshotter.unsaved.total(),
		stats: f.tree.Stats(), previous: f.snapshotter.reclaimer.latest.Load(),
	}, nil
}

type snapshot struct {
	t *fsm
	s *tree.Snapshot
	z tiers.Zxid
	e replayCost // replay cost of the entries that the snapshot covers

	stats    tree.Stats
	previous *snapshotSize // the latest snapshot when this one was captured
}

func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	begin := time.Now()
	disk.Own(sink)
	reclaimer := s.t.snapshotter.reclaimer
	if reclaimer.latest.Load() != s.previous { // Raft delays Persist until an installation ends
		return errors.Join(
			fmt.Errorf("strong: write snapshot %s: a newer snapshot from the leader was installed", sink.ID()),
			sink.Cancel(),
		)
	}
	guard := &spaceGuardWriter{w: sink, r: reclaimer}
	// Buffer the output, because each write to the sink is handed to another goroutine (see
	// disk.Disk.Do), which is slow under load.
	b := &growingBuffer{w: &pacedWriter{
		w: guard, hurry: s.t.disk.Closing(), waiting: &reclaimer.waiting,
	}}
	_, err := s.s.WriteTo(b)
	if err == nil {
		err = b.flush()
	}
	if err != nil {
		return errors.Join(
			fmt.Errorf("strong: write snapshot %s: %w", sink.ID(), err), sink.Cancel(),
		)
	}
	if err = sink.Close(); err == nil {
		s.t.snapshotter.unsaved.markSaved(s.e)
		reclaimer.saved(guard.n, s.stats)
		s.t.metrics.snapshotted(s.z, time.Since(begin))
	}
	return err
}

// pacedWriter throttles snapshot writes. After each chunk it pauses for twice the time that the
// chunk took, which leaves most of the CPU to client requests.
type pacedWriter struct {
	w      io.Writer
	hurry  <-chan struct{} // closed at shutdown, which disables the pauses
	rested time.Time       // end of the last pause; zero before the first write
	// waiting is the size of the appends that wait for the snapshot, which disable the pauses too.
	waiting *atomic.Int64
}

// maxWritePause limits the pause that follows a slow snapshot write.
const maxWritePause = 20 * time.Millisecond

func (p *pacedWriter) Write(b []byte) (int, error) {
	n, err := p.w.Write(b)
	if !p.rested.IsZero() && p.waiting.Load() == 0 {
		select {
		case <-time.After(min(maxWritePause, 2*time.Since(p.rested))):
		case <-p.hurry:
		}
	}
	p.rested = time.Now()
	return n, err
}

// growingBuffer buffers writes and doubles its flush threshold after each flush, up to 1 MiB. A
// small snapshot is thus written promptly, and a large one in large chunks.
type growingBuffer struct {
	w    io.Writer
	buf  []byte
	size int
}

func (g *growingBuffer) Write(b []byte) (int, error) {
	g.buf = append(g.buf, b...)
	if len(g.buf) < g.size {
		return len(b), nil
	}
	g.size = min(max(64, 2*g.size), 1<<20)
	return len(b), g.flush()
}

func (g *growingBuffer) flush() error {
	_, err := g.w.Write(g.buf)
	g.buf = g.buf[:0]
	return err
}

func (s *snapshot) Release() {
	s.t.snapshotter.reclaimer.writing.Store(false)
	s.s.Release()
	s.t.snapshotter.reclaimer.wake.Set()
}

var errOvertaken = fmt.Errorf("%w: this member caught up from a snapshot that may include a later write of the session", tiers.ErrUnavailable)

// Restore replaces the tree with a snapshot. Raft calls it at startup, and when this member lags so
// far behind that the leader has compacted the entries that it needs.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	starts := false
	select {
	case <-f.started:
		if n := f.installed.Add(1); n > 1 {
			f.log.Error(
				"received repeated snapshots from the leader without progress; check the logs of both members; if the problem persists and the other members have a quorum, move this one's data directory aside and start it with an empty one",
				"snapshots",
				n,
			)
		}
	default: // Raft is starting and loads a local snapshot
		starts = true
	}
	meta := disk.MetaOf(r)
	if meta == nil {
		meta = new(raft.SnapshotMeta)
	}

	// Fail these reads before the tree changes, or they could see a later write of their session.
	for _, read := range f.outbox.TakeOvertaken() {
		read.Pending.Complete(tiers.Receipt{Zxid: f.tree.Zxid()},
			&tiers.OpError{Op: "read", Path: read.Query.Path, Err: errOvertaken})
	}

	if err := f.tree.Restore(r); err != nil {
		err = fmt.Errorf("strong: restore a snapshot: %w", err)
		if !starts {
			f.snapshotter.store.Restored(meta.ID, false)
			return err
		}
		f.snapshotter.store.Spoiled(meta.ID, err)
		if f.restoreErr == nil {
			f.restoreErr = err
		}
		return err
	}
	if !starts {
		f.snapshotter.store.Restored(meta.ID, true)
	}

	f.snapshotter.unsaved.markSaved(f.snapshotter.unsaved.total())
	// Defer this, because the reclaimer ignores a snapshot until its index is published.
	defer f.snapshotter.reclaimer.saved(meta.Size, f.tree.Stats())
	f.notifySettings()
	f.cleaner.wakeIfPending()

	// Learn this member's number first, which identifies its writes in the snapshot.
	for n, m := range f.tree.Members() {
		if m.Name == f.cfg.Name && m.Identity == f.cfg.Identity {
			f.registered(n)
		}
	}
	if own := f.self.origin(); own.Member != 0 {
		inc, last := f.tree.Last(own.Member)
		if !f.reverts.admits(tree.Origin{Member: own.Member, Incarnation: inc}, last) {
			return nil // the snapshot itself is intact
		}
		if inc == own.Incarnation {
			unknown, reads := f.outbox.SkipTo(last)
			for _, p := range unknown {
				p.Complete(
					tiers.Receipt{},
					p.Unknown(
						errors.New("the write's result is unknown because this member caught up from a snapshot"),
					),
				)
			}
			completeReads(reads, f.placed.readAll(reads))
		}
	}

	f.publish(meta.Index) // readers wait for this index, and no entry may follow soon
	f.checksums.compareSoon()
	return nil
}
