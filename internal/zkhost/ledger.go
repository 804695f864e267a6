package zkhost

import (
	"path/filepath"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/lease/leasefile"
	"github.com/strata-coord/strata/tiers"
)

// Ledgers holds an agent's [Ledger] for each directory. Its listeners share them, because each would
// otherwise overwrite the sessions that the others have saved. The zero value is ready to use, and
// it is safe for concurrent use.
type Ledgers struct {
	mu    sync.Mutex
	byDir map[string]*Ledger // guarded by mu
}

// Open returns the Ledger that is saved in dir, or not saved if dir is empty. If the file cannot be
// loaded, it returns an empty Ledger together with the error.
func (all *Ledgers) Open(dir string) (*Ledger, error) {
	l := new(Ledger)
	if dir != "" {
		dir = filepath.Clean(dir)
		l.file = filepath.Join(dir, "ownership")
	}

	all.mu.Lock()
	defer all.mu.Unlock()
	if shared := all.byDir[dir]; shared != nil {
		return shared, nil
	}
	records, err := leasefile.Load[[]lease.LedgerRecord](l.file)
	l.entries = lease.NewLedger(records, time.Now())
	if all.byDir == nil {
		all.byDir = make(map[string]*Ledger)
	}
	all.byDir[dir] = l
	return l, err
}

// Ledger is a [lease.Ledger] with its file. It is safe for concurrent use.
type Ledger struct {
	file   string     // empty if the entries are not saved
	saving sync.Mutex // serializes writes of the file; taken before mu

	mu      sync.Mutex
	entries lease.Ledger // guarded by mu
	dirty   bool         // entries differ from the file; guarded by mu
}

// Deadline is like [lease.Ledger.Deadline].
func (l *Ledger) Deadline(id tiers.SessionID, seen tiers.Zxid) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries.Deadline(id, seen)
}

// Record is like [lease.Ledger.Record].
func (l *Ledger) Record(id tiers.SessionID, sent tiers.Zxid, deadline time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dirty = l.entries.Record(id, sent, deadline, time.Now()) || l.dirty
}

// Forget removes the entry of a closed session.
func (l *Ledger) Forget(id tiers.SessionID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.entries, id)
}

// Prune is like [lease.Ledger.Prune].
func (l *Ledger) Prune(before time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries.Prune(before)
}

// Save writes any changes to the file.
func (l *Ledger) Save() error {
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	if !l.dirty || l.file == "" {
		l.mu.Unlock()
		return nil
	}
	records := l.entries.Records()
	l.dirty = false
	l.mu.Unlock()

	err := leasefile.Save(l.file, records)
	if err != nil {
		l.mu.Lock()
		l.dirty = true
		l.mu.Unlock()
	}
	return err
}
