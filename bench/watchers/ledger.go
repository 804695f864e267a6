package watchers

import (
	"encoding/binary"
	"maps"
	"sync"
	"time"
)

// status summarizes the events of one helper's clients since their start.
type status struct {
	Change   uint64    // the number of the latest change that any client has read
	Readers  int       // the clients that have read that change
	LastRead time.Time // when the last of them read it

	// OldestWrite is the earliest among the clients' latest acknowledgements of a write. It is zero
	// until every client has written.
	OldestWrite time.Time
	// Pause is the longest time for which a client has received no acknowledgement.
	Pause time.Duration

	Disconnects int
	Expiries    int
	LastError   string

	// The following fields are set only on request.
	Claims  map[string]int64 // the session that last created each ephemeral znode
	Members map[string]int   // the number of Go clients that are connected to each member
}

// ledger records the events of a helper's clients. It implements zk.Recorder, and is safe for
// concurrent use.
type ledger struct {
	mu      sync.Mutex
	total   status
	read    []uint64    // each client's latest change
	written []time.Time // each client's latest acknowledgement; nil until any client has written
	claims  map[string]int64
}

func newLedger(clients int) *ledger {
	return &ledger{read: make([]uint64, clients), claims: make(map[string]int64)}
}

// encodeChange returns the value of the watched znode for a change. Changes count from 1. The
// znode's version cannot identify them, because a retried write may be applied twice.
func encodeChange(change uint64) []byte {
	value := make([]byte, valueSize)
	binary.BigEndian.PutUint64(value, change)
	return value
}

func (l *ledger) Read(client int, data []byte) {
	if len(data) != valueSize {
		return
	}
	change := binary.BigEndian.Uint64(data)
	l.mu.Lock()
	defer l.mu.Unlock()
	if change > l.total.Change {
		l.total.Change, l.total.Readers = change, 0
	}
	if change == l.total.Change && change > l.read[client] {
		l.read[client] = change
		l.total.Readers++
		l.total.LastRead = time.Now()
	}
}

func (l *ledger) Wrote(client int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written == nil {
		l.written = make([]time.Time, len(l.read))
	}
	if previous := l.written[client]; !previous.IsZero() {
		l.total.Pause = max(l.total.Pause, time.Since(previous))
	}
	l.written[client] = time.Now()
}

func (l *ledger) Created(path string, session int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.claims[path] = session
}

// revoked records that a client was told to stop using a lock, whose znode may still exist.
func (l *ledger) revoked(path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.claims, path)
}

func (l *ledger) Disconnected() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total.Disconnects++
}

func (l *ledger) Expired() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total.Expiries++
}

func (l *ledger) Failed(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total.LastError = err.Error()
}

// status returns the current summary. Its pause includes any pause that has not ended yet.
func (l *ledger) status(withClaims bool) status {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.total
	for i, at := range l.written {
		if i == 0 || at.Before(s.OldestWrite) {
			s.OldestWrite = at
		}
	}
	if !s.OldestWrite.IsZero() {
		s.Pause = max(s.Pause, time.Since(s.OldestWrite))
	}
	if withClaims {
		s.Claims = maps.Clone(l.claims)
	}
	return s
}
