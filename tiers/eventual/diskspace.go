package eventual

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/tiers"
)

// smallData is the maximum data size of a write that is still accepted when the disk is nearly
// full, so that services can keep registering. The disk reserve holds several hundred thousand such
// writes.
const smallData = 1 << 10

// checkDiskSpace returns an error if op must be rejected because this member's disk is nearly full,
// or one of its files is missing.
func (t *Tier) checkDiskSpace(op *tiers.Op) error {
	if err := t.cfg.Files.Err(); err != nil {
		return fmt.Errorf("%w: member %s cannot store writes: %w: write to another member",
			tiers.ErrUnavailable, t.cfg.Name, err)
	}
	if t.disk == nil || op.Kind != tiers.OpCreate && op.Kind != tiers.OpSetData {
		return nil
	}
	room := t.disk.room().Less(uint64(len(op.Data)))
	if !room.Short() || len(op.Data) <= smallData && !room.Starved() {
		return nil
	}
	return fmt.Errorf("%w: %w: member %s has %v: free disk space there, or write to another member; deletes are still accepted",
		tiers.ErrUnavailable, tiers.ErrNoSpace, t.cfg.Name, room)
}

// room returns the disk space that will remain once all queued records have been written.
func (j *journal) room() freespace.Room {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.space.Now().Less(j.bytes)
}

// measure refreshes the free space measurement. If free space cannot be determined, it is assumed
// to be sufficient.
func (j *journal) measure() {
	if err := j.space.Measure(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		j.log.Debug("failed to measure free disk space", "file", j.path, "err", err)
	}
	j.mu.Lock()
	j.bytes = j.queued
	j.mu.Unlock()
}

// sizeOf estimates the size of records in the journal, in bytes.
func sizeOf(rs []*crdt.Record) (n uint64) {
	for _, r := range rs {
		n += uint64(r.Size())
	}
	return n
}

// fits reports whether the disk can hold a compacted journal of the given size alongside the
// current one. Compaction may use nearly all of Config.DiskReserve, because the current file is
// deleted afterwards.
func fits(size uint64, room freespace.Room) bool {
	return room.Reserve == 0 || room.Free >= size+room.Reserve/16
}

// crowdsDisk reports whether superseded records may have used half of the space that neither the
// compacted journal nor the reserve needs. A later compaction might not fit, and overwrites would
// then stop permanently. The live and superseded records add up to the file's size.
//
// Measuring the live records takes linear time, so the file must also have grown since the last
// measurement.
func (j *journal) crowdsDisk() bool {
	room := j.space.Now()
	return room.Reserve > 0 && room.Free < uint64(j.size)+room.Reserve &&
		j.size >= j.checkedSize+int64(room.Reserve/8)
}

// rewriteIfItFits compacts the journal if it has outgrown the limits minRewrite and rewriteAt, or
// if compaction would free useful space on a crowded or nearly full disk. The caller sets must to
// force a rewrite after a failed write has left the file incomplete.
func (j *journal) rewriteIfItFits(must bool) error {
	room := j.space.Now()
	// Large writes are rejected slightly above the reserve, so the free space may never fall below it.
	needsSpace := room.Less(room.Reserve/8).Short() || j.crowdsDisk()
	if !must && j.size <= max(minRewrite, rewriteAt*j.base) && !needsSpace {
		return nil
	}
	defer func() { j.checkedSize = j.size }()

	var known *message
	if j.known != nil {
		known = j.known()
	}
	rs := j.all()
	if known != nil {
		known.dropped = j.known().dropped // must cover every tombstone that rs lacks
	}
	size := sizeOf(rs)
	j.rewriteCheckedAt = time.Now()
	switch {
	case !must && needsSpace && uint64(j.size) < size+size/4+room.Reserve/8:
		return nil
	case fits(size, room):
		j.rewriteCheckedAt = time.Time{}
		return j.rewrite(rs, known, !must)
	case must:
		return fmt.Errorf("eventual: write %s: %w: need %d MiB, but the disk has %v",
			j.path, tiers.ErrNoSpace, size>>20, room)
	}
	return nil
}

// openForAppend opens the existing journal without compacting it, and truncates it to size bytes.
// live is the estimated size of the records that have not been superseded.
func (j *journal) openForAppend(size int64, live uint64) error {
	f, err := os.OpenFile(j.path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("eventual: open %s: %w", j.path, err)
	}
	if err := f.Truncate(size); err != nil {
		return errors.Join(fmt.Errorf("eventual: truncate %s: %w", j.path, err), f.Close())
	}
	j.file, j.size, j.base = f, size, int64(live)
	return nil
}
