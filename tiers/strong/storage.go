package strong

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// ErrCorrupt indicates that the member's stored Raft data is corrupt or missing.
var ErrCorrupt = storage.ErrCorrupt

// openStores opens the stores in c.Dir. If it rejects them as corrupt, it leaves the files
// unchanged. A simulated network selects the segment size and the syncs; network may be nil.
func openStores(c *Config, network peernet.Network) (*Stores, error) {
	disk := simhook.Files(network)
	s, err := storage.Open(storage.Options{
		Dir: c.Dir, Logger: newHCLog(c.Logger), Established: c.Established, Check: tree.Check,
		SegmentSize: simhook.LogSegmentSize(network), Files: c.Files, Disk: disk,
	})
	if err != nil {
		return nil, fmt.Errorf("strong: %w", withRemedy(err))
	}
	return &Stores{
		Log: s.Log, Stable: s.Stable, Snapshots: s.Snapshots, Reopen: s.Reopen,
		Probe: func() error { return storage.Probe(disk, c.Dir) },

		closer: s, awaitRemovals: s.AwaitRemovals,
	}, nil
}

// StoredServers returns the members in the latest Raft configuration in dir, or nil if there is
// none. It neither locks nor modifies dir, so a member may be running in it.
func StoredServers(dir string) ([]Server, error) {
	c, err := storage.LatestConfiguration(dir)
	if err != nil {
		return nil, fmt.Errorf("strong: read the members in %s: %w", dir, err)
	}
	return serversOf(c), nil
}

// corruptRemedy is the advice appended to ErrCorrupt errors.
const corruptRemedy = "put back any files that were moved; otherwise, if the other members have a quorum, move the directory aside and start this member with an empty data directory and --join (see docs/membership.md); if the quorum is permanently lost, run strata recover to salvage the intact data"

// withRemedy appends recovery advice to errors about corrupt data or data from a newer release.
func withRemedy(err error) error {
	switch {
	case errors.Is(err, tree.ErrVersion):
		return fmt.Errorf("%w: start the Strata version that wrote this data", err)
	case errors.Is(err, ErrCorrupt):
		return fmt.Errorf("%w: %s", err, corruptRemedy)
	}
	return err
}

// firstIncarnations is the range from which a new member picks its first incarnation at random. It
// is half of the range that fits in a session ID.
const firstIncarnations = 1 << 19

// nextIncarnation durably increments the member's incarnation. It must complete before the member
// uses the new value. The first incarnation is random, because clusters created from the same
// backup assign the same member numbers and must not issue the same session IDs.
func nextIncarnation(stable raft.StableStore) (uint32, error) {
	b, err := stable.Get(storage.IncarnationKey)
	if err != nil && !disk.IsNotFound(err) {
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

// randomBelow returns a random number less than limit, which must be a power of two.
func randomBelow(limit uint32) uint32 {
	var b [4]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint32(b[:]) % limit
}

func (s *Stores) close() error {
	if s.closer == nil {
		return nil
	}
	if err := s.closer.Close(); !errors.Is(err, fs.ErrClosed) {
		return err
	}
	return nil
}

// begin checks that the stores have lost no data, and assigns the incarnation for this start.
func (s *Stores) begin(dir string) error {
	if err := cmp.Or(s.checkReverted(dir), s.checkLogLength(dir)); err != nil {
		return err
	}
	if s.Incarnation != 0 {
		return nil
	}
	n, err := nextIncarnation(s.Stable)
	if err != nil {
		return fmt.Errorf("strong: update the restart counter in %s: %w", dir, err)
	}
	s.Incarnation = n
	return nil
}

// recordedIndex returns the applied index that indexRecorder saved, or 0 if there is none.
func (s *Stores) recordedIndex() uint64 {
	b, err := s.Stable.Get(storage.ReachKey)
	if err != nil || len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

// lastLogTerm returns the term of the last log entry, or 0 if there is no readable one.
func (s *Stores) lastLogTerm() uint64 {
	var x raft.Log
	if last, err := s.Log.LastIndex(); err != nil || last == 0 || s.Log.GetLog(last, &x) != nil {
		return 0
	}
	return x.Term
}

// checkLogLength returns ErrCorrupt if the log and snapshots end before the applied index that
// indexRecorder saved. A voter that has lost acknowledged entries could cause the cluster to lose
// committed writes.
func (s *Stores) checkLogLength(dir string) error {
	reach := s.recordedIndex()
	if reach == 0 {
		return nil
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
	if last < reach {
		return fmt.Errorf("%w: the log in %s ends at entry %d, but previously reached %d: %s",
			ErrCorrupt, dir, last, reach, corruptRemedy)
	}
	return nil
}
