package tree

import (
	"bytes"
	"math"
	"strings"

	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/store/autocreate"
	"github.com/strata-coord/strata/tiers"
)

// Discarded computes upper bounds on the values that a sequence of log entries has issued, without
// applying the entries. A recovery uses it for the end of a log that it must not replay.
//
// Another member may have applied those entries, so clients may hold their fencing tokens and
// sequence numbers. Tree.Reseed estimates lost values from the elapsed time, which does not cover a
// counter that has jumped. For example, the restore of a backup from ZooKeeper can move the zxid
// years ahead of the clock. Discarded therefore assumes that every command has succeeded, and its
// Reseed leaves the usual margins above the resulting bounds.
//
// It keeps sequence counters only for the tree's own znodes, so a discarded backup need not fit in
// memory. Other parents start at 0 if they are created again, as they do after a deletion.
type Discarded struct {
	tree     *Tree
	level    Level
	zxid     tiers.Zxid
	at       int64            // upper bound on the tree's time
	counters map[string]int32 // the sequence counters that may have advanced, by path
	sessions []tiers.SessionID
	members  []Registration
	restore  *discardedRestore // nil if no restore is in progress
}

// discardedRestore summarizes the part of a backup that the log has carried so far.
type discardedRestore struct {
	id       [16]byte
	loader   *loader // provides the backup's zxid and time
	counters map[string]int32
	children map[string]int64
}

// Discard starts to account for the entries after the last one that t has applied. The tree must be
// offline, and must apply no further entry.
func (t *Tree) Discard() *Discarded {
	d := &Discarded{
		tree: t, level: t.level, zxid: t.zxid, at: t.at, counters: make(map[string]int32),
	}
	if l := t.staging.loader; l != nil { // a discarded entry may complete this restore
		d.beginRestore(t.staging.id, l)
		l.updateAll(func(path string, z *state) { d.addBackupZnode(path, z.creates) })
		t.staging.drop()
	}
	return d
}

// Add accounts for the next entry.
func (d *Discarded) Add(e *Entry) {
	const singleCommands = 3 // Terminate, Graft and Config each take at most one zxid
	d.level = max(d.level, e.Level)
	d.at = max(d.at, e.At)
	d.zxid = max(d.zxid, e.FirstZxid) + tiers.Zxid(len(e.Expire)+len(e.Reap)+singleCommands)
	if e.ChangeLogs != nil {
		d.zxid++
	}

	for _, b := range e.Batches {
		for i := range b.Txns {
			d.addTxn(&b.Txns[i])
		}
	}
	if e.Graft != nil {
		for i := range e.Graft.Znodes {
			z := &e.Graft.Znodes[i]
			d.advanceCounter(z.Path, z.Stat.Cversion, 0)
			d.addChild(z.Path, sequenceNumber(z.Path))
		}
	}
	if e.Rewind > 0 {
		d.at = min(d.at, e.Rewind)
	}
	if e.Register != nil {
		d.members = append(d.members, *e.Register)
	}
	if e.Stage != nil {
		d.addRestoreStep(e.At, e.Stage)
	}
}

// noFloor is the floor of a change that only increments a counter, which may be negative.
const noFloor = math.MinInt32

func (d *Discarded) addTxn(txn *tiers.Txn) {
	d.zxid++
	for i := range txn.Ops {
		op := &txn.Ops[i]
		switch {
		case op.Kind == tiers.OpCreate:
			d.addChild(op.Path, noFloor)
		case op.Kind == tiers.OpOpenSession && txn.Session != 0:
			d.sessions = append(d.sessions, txn.Session)
		case op.Kind == OpRaiseCounter && tiers.IsSuper(txn.Caller):
			d.advanceCounter(op.Path, op.Version, 0)
		}
		if strings.Count(op.Path, "/") > tiers.MaxDepth {
			continue // it creates no ancestors, and looking them up would take quadratic time
		}
		for path := range autocreate.Paths(op) {
			d.addChild(path, noFloor)
		}
	}
}

// addChild accounts for the creation of path, which has raised its parent's counter above floor.
func (d *Discarded) addChild(path string, floor int32) {
	d.advanceCounter(tiers.ParentPath(path), floor, 1)
}

// advanceCounter raises the sequence counter of path to at least floor, and then adds n.
func (d *Discarded) advanceCounter(path string, floor int32, n int64) {
	counter, known := d.counters[path]
	if !known {
		z := d.tree.znode(path)
		if z == nil {
			return
		}
		counter = z.creates
	}
	d.counters[strings.Clone(path)] = int32(min(int64(max(counter, floor))+n, math.MaxInt32))
}

func (d *Discarded) beginRestore(id [16]byte, l *loader) {
	d.restore = &discardedRestore{
		id: id, loader: l, counters: make(map[string]int32), children: make(map[string]int64),
	}
}

// addRestoreStep is the counterpart of Tree.Stage.
func (d *Discarded) addRestoreStep(at int64, s *Stage) {
	if s.Step == 0 {
		d.beginRestore(s.ID, newLoader())
	}
	if d.restore == nil || d.restore.id != s.ID {
		return
	}
	if s.Drop || d.scanBackup(s) != nil { // the members have rejected an invalid backup too
		d.restore = nil
	} else if s.Last {
		d.finishRestore(at)
	}
}

// scanBackup reads the part of a backup that s carries, and retains none of its znodes.
func (d *Discarded) scanBackup(s *Stage) (err error) {
	r, l := bytes.NewReader(s.Data), d.restore.loader
	if s.Step == 0 {
		_, err = readMagic(r)
	}
	for err == nil && r.Len() > 0 {
		var payload []byte
		if payload, err = readChunk(r, &l.buf); err != nil {
			return err
		}
		err = l.scanChunk(payload, func(z *backupscan.Znode) error {
			d.addBackupZnode(z.Path, z.Counter)
			return nil
		})
	}
	if l.zxid > maxZxid {
		return errZxidTooLarge
	}
	return err
}

func (d *Discarded) addBackupZnode(path string, counter int32) {
	if d.tree.exists(path) {
		d.restore.counters[path] = counter
	}
	if parent := tiers.ParentPath(path); d.tree.exists(parent) {
		d.restore.children[parent]++
	}
}

// finishRestore is the counterpart of changes.supersede.
func (d *Discarded) finishRestore(at int64) {
	r, backup := d.restore, d.restore.loader
	d.restore = nil
	gap := gapSince(backup.at, d.at)
	// The tree's time was between at and d.at. The earlier time can give the higher zxid, because a
	// time that precedes the backup selects a larger random offset.
	d.zxid = max(d.level.onlineRestoreZxid(backup.zxid, d.zxid, backup.at, at, r.id[:]),
		d.level.onlineRestoreZxid(backup.zxid, d.zxid, backup.at, d.at, r.id[:]))
	d.at = max(d.at, backup.at)

	for path, saved := range r.counters {
		d.advanceCounter(path, saved, 0)
		d.advanceCounter(path, gap.creates(d.counters[path]), r.children[path])
	}
}

// Reseed is like Tree.Reseed, but also skips the zxids, sequence numbers and member numbers of the
// discarded entries, and ends their sessions. It keeps their feature level, which must never
// decrease, because the member's other files may depend on it.
func (d *Discarded) Reseed(at int64, key []byte, identity [16]byte) error {
	t := d.tree
	if d.zxid > maxZxid {
		return errZxidTooLarge
	}

	t.Raise(d.level)
	for _, m := range d.members {
		t.Register(m.Name, m.Identity)
	}
	for _, id := range d.sessions {
		if t.sessions.get(id) == nil && !t.sessions.ended.has(id) {
			t.sessions.ended.add(id)
		}
	}
	t.updateAll(func(path string, z *state) {
		unused := z.kind == ephemeral || z.kind == container && z.creates == 0 // see skipSequence
		if counter, ok := d.counters[path]; ok && !unused {
			z.creates = counter
		}
	})
	if err := t.Reseed(at, key, identity); err != nil {
		return err
	}

	// Raise the zxid last. Tree.Reseed would otherwise add the zxids that can have been issued
	// since the tree's older time, and so move ahead of the clock.
	t.zxid = max(t.zxid, restoredZxid(d.zxid, 0, d.at, at, key))
	t.history.Reset(uint64(t.zxid))
	t.logs.restart(t.zxid)
	return nil
}
