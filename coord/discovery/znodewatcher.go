package discovery

import (
	"bytes"
	"sync"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// znodeWatcher watches a registration's znode and wakes the registration when the znode changes. It
// ignores the events caused by the registration's own writes.
type znodeWatcher struct {
	wake notify.Signal

	mu    sync.Mutex
	own   []byte // data of the write whose event is expected, or nil; guarded by mu
	dirty bool   // the znode may differ from its last known state; guarded by mu
}

// Notify implements tiers.Watcher.
func (b *znodeWatcher) Notify(ev tiers.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	wrote := ev.Type == tiers.NodeCreated || ev.Type == tiers.NodeDataChanged
	if wrote && b.own != nil && bytes.Equal(ev.Data, b.own) {
		b.own = nil
		return
	}
	b.markDirtyLocked()
}

// markDirtyLocked makes the registration read its znode again. The caller must hold b.mu.
func (b *znodeWatcher) markDirtyLocked() {
	b.dirty = true
	b.wake.Set()
}

// clearDirty resets the flag that indicates that the znode may have changed. Call it before reading
// the znode, so that any later change sets the flag again.
func (b *znodeWatcher) clearDirty() {
	b.mu.Lock()
	b.dirty = false
	b.mu.Unlock()
}

// markDirty records that the znode may have changed without an event.
func (b *znodeWatcher) markDirty() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.markDirtyLocked()
}

func (b *znodeWatcher) isDirty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.dirty
}

// expect announces data that the registration is about to write, so that the resulting watch event
// is ignored.
func (b *znodeWatcher) expect(data []byte) {
	b.mu.Lock()
	b.own = data
	b.mu.Unlock()
}

// written must be called after the registration's own write returns. Watch events are delivered
// before responses, so if the write's event has not arrived, the znode is marked to be read again.
func (b *znodeWatcher) written() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own != nil {
		b.own = nil
		b.markDirtyLocked()
	}
}
