package disk

import (
	"bytes"
	"time"

	"github.com/hashicorp/raft"
)

// CurrentTermKey is the stable store key under which Raft saves its current term.
var CurrentTermKey = []byte("CurrentTerm")

// Stable is a raft.StableStore whose writes are monitored by Disk.
type Stable struct {
	raft.StableStore
	Disk *Disk
}

// Set implements raft.StableStore.
func (s Stable) Set(key, value []byte) error {
	return s.Disk.Do(OfStable, false, func(*Flight) error { return s.StableStore.Set(key, value) })
}

// SetUint64 implements raft.StableStore. Raft panics if it cannot save its term, so that write is
// retried until it succeeds, and the member takes no part in elections meanwhile. After Disk.Close,
// SetUint64 gives up and returns nil. This is safe because a member that cannot save its term
// cannot save a vote either, and Raft grants no vote that it has not saved.
func (s Stable) SetUint64(key []byte, value uint64) error {
	for {
		err := s.Disk.Do(
			OfStable, false, func(*Flight) error { return s.StableStore.SetUint64(key, value) },
		)
		if err == nil || !bytes.Equal(key, CurrentTermKey) {
			return err
		}
		select {
		case <-s.Disk.closing:
			return nil
		case <-time.After(s.Disk.deadline / 4):
		}
	}
}
