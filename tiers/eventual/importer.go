package eventual

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// Importer exchanges znodes and watches with another tier. Strata members use it to change a
// route; applications do not need it. Its methods bypass ACLs.
type Importer struct{ t *Tier }

// Importer returns the methods that bypass ACLs.
func (t *Tier) Importer() Importer { return Importer{t} }

// Imported is a znode that an [Importer] copies from another tier into the eventual tier.
type Imported struct {
	Path string
	Data []byte // retained, so it must not be modified
	ACL  []tiers.ACL
	// Stat supplies the imported znode's timestamps, data and ACL versions, and ephemeral owner.
	Stat      tiers.Stat
	Container bool
	TTL       time.Duration
	Timeout   time.Duration // the owner's session timeout
}

// Check returns an error if the tier cannot store z.
func (z *Imported) Check() error {
	switch {
	case !tiers.ValidPath(z.Path):
		return fmt.Errorf("%w: invalid path", tiers.ErrBadArguments)
	case len(z.Data) > maxData:
		return &tiers.TooLargeError{Size: len(z.Data), Limit: maxData}
	case len(z.ACL) == 0 || len(z.ACL) > tiers.MaxACL:
		return fmt.Errorf("%w: %d entries, want 1 to %d", tiers.ErrInvalidACL, len(z.ACL),
			tiers.MaxACL)
	case z.TTL < 0, z.TTL > tiers.MaxTTL, z.Timeout < 0, z.Timeout.Milliseconds() > maxTimeout:
		return fmt.Errorf("%w: invalid TTL or session timeout", tiers.ErrBadArguments)
	}
	return nil
}

// CheckSpace returns tiers.ErrNoSpace if the disk or the memory budget cannot take size more bytes.
func (m Importer) CheckSpace(size uint64) error {
	if err := m.t.cfg.Memory.Admit(int64(size), false); err != nil {
		return err
	}
	if m.t.disk == nil {
		return nil
	}
	if room := m.t.disk.room(); room.Less(size).Short() {
		return fmt.Errorf("%w: member %s needs %d bytes to import znodes, but its disk has %v",
			tiers.ErrNoSpace, m.t.cfg.Name, size, room)
	}
	return nil
}

// Write stores and replicates znodes, whose parents must come first. It writes nothing if one of
// them fails [Imported.Check].
//
// Ephemeral znodes are attributed to an incarnation of this member that never ran. Like those of a
// crashed member, they remain until a quorum ends their session, or until a member opens the
// session and takes them over.
func (m Importer) Write(znodes []Imported) error {
	for i := range znodes {
		if err := znodes[i].Check(); err != nil {
			return fmt.Errorf("eventual: import %s: %w", znodes[i].Path, err)
		}
	}
	t, now := m.t, time.Now()
	t.view.mu.Lock()
	defer t.view.mu.Unlock()
	if t.writer.closed {
		return fmt.Errorf("eventual: import znodes: %w", errClosed)
	}
	wrote := make([]*crdt.Record, len(znodes))
	for i := range znodes {
		z := &znodes[i]
		r := t.writer.next(z.Path, now)
		r.Data, r.Ctime, r.Mtime = z.Data, z.Stat.Ctime, z.Stat.Mtime
		r.Version, r.Aversion = max(z.Stat.Version, 0), max(z.Stat.Aversion, 0)
		r.Container, r.TTL = z.Container, z.TTL.Milliseconds()
		r.ACL = storedACL(z.ACL)
		if r.Session = int64(z.Stat.EphemeralOwner); r.Session != 0 {
			r.Epoch = r.Clock // supersedes the session's tombstones that only other members retain
			r.Timeout = z.Timeout.Milliseconds()
			r.Host = crdt.Origin{Name: t.cfg.Name, Incarnation: 1}
		}
		t.writer.commit(r)
		wrote[i] = r
	}
	t.publish(wrote)
	return nil
}

// Count returns the number of records that [Importer.Clear] would delete for the paths that the
// callback selects.
func (m Importer) Count(within func(path string) bool) int {
	m.t.view.mu.RLock()
	defer m.t.view.mu.RUnlock()
	return len(m.t.view.liveRecords(within))
}

// Clear deletes the znodes at the paths that the callback selects. That includes ephemeral znodes
// that are currently invisible but could reappear if their session proves to be alive.
func (m Importer) Clear(within func(path string) bool) {
	t, now := m.t, time.Now()
	t.view.mu.Lock()
	defer t.view.mu.Unlock()
	wrote := t.view.liveRecords(within)
	for i, old := range wrote {
		r := t.writer.next(old.Path, now)
		r.Deleted, r.Ended, r.Version = true, old.Session, old.Version
		r.Created, r.Changed = old.Clocks()
		t.writer.commit(r)
		wrote[i] = r
	}
	t.publish(wrote)
}

// liveRecords returns the records at the selected paths that are or may become visible. The caller
// must hold v.mu.
func (v *view) liveRecords(within func(path string) bool) (rs []*crdt.Record) {
	for r := range v.records.All {
		if mayBeVisible(r) && within(r.Path) {
			rs = append(rs, r)
		}
	}
	return rs
}

// Known returns the version vector of the records that this member has merged.
func (m Importer) Known() crdt.Vector { return m.t.known().known }

// Await blocks until this member has merged the records that v covers, and synced them to disk.
func (m Importer) Await(ctx context.Context, v crdt.Vector) error {
	const pollInterval, pollsPerSync = 5 * time.Millisecond, 20
	for polls := 1; !covers(m.Known(), v); polls++ {
		if polls%pollsPerSync == 0 {
			m.t.replicator.syncNextPeers()
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("eventual: wait for the records of other members: %w", err)
		}
	}
	return m.t.disk.sync(ctx)
}

// coverage is a version vector, or a map that has one.
type coverage interface {
	Covers(o crdt.Origin, seq uint64) bool
}

func covers(known coverage, v crdt.Vector) bool {
	for o, seq := range v {
		if o.Incarnation != 0 && !known.Covers(o, seq) { // incarnation 0 has no records
			return false
		}
	}
	return true
}

// Mute suppresses watch events for the paths that the callback selects, until the next call. A nil
// callback restores all events. The callback must not block or call the tier.
func (m Importer) Mute(muted func(path string) bool) { m.t.view.hub.Mute(muted) }

// HideEnded hides the ephemeral znodes of ended sessions now, rather than at the next periodic
// check.
func (m Importer) HideEnded() { m.t.hideEnded() }

// AdoptWatch moves a watch here from another tier. The existed argument specifies whether the znode
// existed in that tier. If it now exists in only one of the two, the watcher is notified of a
// creation or deletion. If it exists in both, it is reported as changed, because its zxids are new
// and its data may be too. A one-shot watch that fires in this way is not set again.
func (m Importer) AdoptWatch(w tiers.Watcher, path string, scope tiers.Scope, existed bool) {
	v := m.t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	v.seq++ // earlier results precede these events
	now := tiers.Event{Path: path, Zxid: v.zxid(), Seq: v.seq}
	if z := v.znodes[path]; z != nil {
		now.ACL, now.Data = z.list().Entries, z.data()
	}
	v.hub.Adopt(w, scope, existed, now)
}
