package strong

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// ErrCorrupt says that the stores have lost or changed data since the last stop.
var ErrCorrupt = storage.ErrCorrupt

// openStores opens the stores in Dir. Where it refuses, it has changed nothing.
func openStores(c *Config) (*Stores, error) {
	s, err := storage.Open(storage.Options{
		Dir: c.Dir, Logger: newHCLog(c.Logger), Established: c.Established, Check: tree.Check,
	})
	if err != nil {
		return nil, fmt.Errorf("strong: %w", withRemedy(err))
	}
	return &Stores{
		Log: s.Log, Stable: s.Stable, Snapshots: s.Snapshots,
		Reopen: s.Reopen, Closers: []io.Closer{s},
	}, nil
}

// whenCorrupt is the remedy for ErrCorrupt.
const corruptRemedy = "put the directory back from a backup of this member, " +
	"or start it with an empty one under a new name and let the cluster fill it; " +
	"if this member is all that is left, run strata recover, which goes on from what is whole"

// withRemedy adds what to do about data that can't be used.
func withRemedy(err error) error {
	switch {
	case errors.Is(err, tree.ErrVersion):
		return fmt.Errorf("%w: start the version that has written it", err)
	case errors.Is(err, ErrCorrupt):
		return fmt.Errorf("%w: %s", err, corruptRemedy)
	}
	return err
}

// firstIncarnations is the range from which the first start of a member draws its number: half of
// those that fit into a session's id.
const firstIncarnations = 1 << 19

// nextIncarnation counts this start, durably, before the member does anything under the new number.
// The first one is left to chance: clusters that were made from one backup number their members
// alike, and shall not give the same session ids.
func nextIncarnation(stable raft.StableStore) (uint32, error) {
	b, err := stable.Get(storage.IncarnationKey)
	if err != nil && err.Error() != "not found" {
		return 0, err
	}
	var n uint32
	if len(b) == 4 {
		n = binary.BigEndian.Uint32(b)
	} else {
		n = randomBelow(firstIncarnations)
	}
	n++
	return n, stable.Set(storage.IncarnationKey, binary.BigEndian.AppendUint32(nil, n))
}

// chance draws a number below most, a power of two.
func randomBelow(most uint32) uint32 {
	var b [4]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint32(b[:]) % most
}

func (s *Stores) close() error {
	var errs []error
	for i := len(s.Closers) - 1; i >= 0; i-- {
		if err := s.Closers[i].Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// begin checks the stores and counts this start.
func (s *Stores) begin(dir string) error {
	if err := s.checkLogLength(dir); err != nil {
		return err
	}
	if s.Incarnation != 0 {
		return nil
	}
	n, err := nextIncarnation(s.Stable)
	if err != nil {
		return fmt.Errorf("strong: count this start in %s: %w", dir, err)
	}
	s.Incarnation = n
	return nil
}

// checkReach refuses stores whose log ends before what was noted of it. A voter that forgot what it
// had acknowledged could make the cluster lose it.
func (s *Stores) checkLogLength(dir string) error {
	b, err := s.Stable.Get(storage.ReachKey)
	if err != nil || len(b) != 8 {
		return nil // never noted
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("strong: read the log in %s: %w", dir, err)
	}
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("strong: list the snapshots in %s: %w", dir, err)
	}
	if len(snapshots) > 0 {
		last = max(last, snapshots[0].Index)
	}
	if reach := binary.BigEndian.Uint64(b); last < reach {
		return fmt.Errorf("%w: the log in %s ends at entry %d, and it has reached %d: %s",
			ErrCorrupt, dir, last, reach, corruptRemedy)
	}
	return nil
}
