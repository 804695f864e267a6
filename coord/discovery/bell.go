package discovery

import (
	"bytes"
	"sync"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// bell is the watch on the znode of a registration, which it wakes. The event of what the
// registration itself writes has nothing new, and does not count.
type bell struct {
	wake notify.Signal

	mu   sync.Mutex
	own  []byte // is being written; nil: nothing is, or its event has come. Guarded by mu
	news bool   // the znode may be different from what is known; guarded by mu
}

// Notify implements tiers.Watcher.
func (b *bell) Notify(ev tiers.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	wrote := ev.Type == tiers.NodeCreated || ev.Type == tiers.NodeDataChanged
	if wrote && b.own != nil && bytes.Equal(ev.Data, b.own) {
		b.own = nil
		return
	}
	b.ring()
}

// ring has the registration look at the znode. Callers hold mu.
func (b *bell) ring() {
	b.news = true
	b.wake.Set()
}

// look is called before the znode is looked at: what is new comes later.
func (b *bell) look() {
	b.mu.Lock()
	b.news = false
	b.mu.Unlock()
}

// doubt says that something may have happened of which no event has come.
func (b *bell) doubt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ring()
}

func (b *bell) hasNews() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.news
}

// expect is called before data is written.
func (b *bell) expect(data []byte) {
	b.mu.Lock()
	b.own = data
	b.mu.Unlock()
}

// written is called when it is. Events come before answers: if that of the write has not, nobody
// knows what has happened since.
func (b *bell) written() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own != nil {
		b.own = nil
		b.ring()
	}
}
