package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// These are Strata's own keys in the Raft stable store.
var (
	IncarnationKey = []byte("strata/incarnation") // counter of the member's starts, 4 bytes
	ReachKey       = []byte("strata/reach")       // an index that the log has reached, 8 bytes
	JoinIndexKey   = []byte("strata/joinindex")   // log index at which the member joined, 8 bytes
	DivergedKey    = []byte("strata/diverged")    // log index of a quarantine, 8 bytes
	RevertedKey    = []byte("strata/reverted")    // set if the directory is an older copy, 1 byte
	ConflictKey    = []byte("strata/conflict")    // names of the members in a checksum conflict, in msgpack
	MemoryLimitKey = []byte("strata/memorylimit") // the last memory limit that was enforced, 8 bytes
	QuorumsKey     = []byte("strata/quorums")     // when the cluster recently had a quorum, in msgpack
	SavedTimeKey   = []byte("strata/savedtime")   // an applied index and when it was current, in msgpack
)

// These are the keys that hashicorp/raft uses in the stable store.
const (
	TermKey          = "CurrentTerm"
	VoteTermKey      = "LastVoteTerm"
	VoteCandidateKey = "LastVoteCand"
)

// stableState holds the values from the stable store that the startup checks need.
type stableState struct {
	term        uint64
	incarnation uint32
	reach       uint64
}

// readStable opens the stable store at path read-only, and reads every known key to verify that the
// file is intact.
func readStable(path string) (x stableState, err error) {
	err = catchCorruption(func() (err error) {
		s, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
			Timeout: time.Second, ReadOnly: true, PreLoadFreelist: true,
		}})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.Close()) }() // also after a panic
		values := make(map[string][]byte)
		for _, key := range [][]byte{
			IncarnationKey, ReachKey, JoinIndexKey,
			[]byte(TermKey), []byte(VoteTermKey), []byte(VoteCandidateKey),
		} {
			b, err := BoltStable{BoltStore: s}.Get(key)
			if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
				return err
			}
			values[string(key)] = b
		}
		x.term = uintOf(values[TermKey])
		x.incarnation = uint32(uintOf(values[string(IncarnationKey)]))
		x.reach = uintOf(values[string(ReachKey)])
		return nil
	})
	if err != nil {
		return x, fmt.Errorf("open %s: %w", path, err)
	}
	return x, nil
}

// uintOf decodes a big-endian integer of 4 or 8 bytes. It returns 0 for any other length.
func uintOf(b []byte) uint64 {
	switch len(b) {
	case 4:
		return uint64(binary.BigEndian.Uint32(b))
	case 8:
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// openStable opens the stable store for writing. If the file does not exist, it is created
// atomically.
func openStable(files atomicfile.FS, path string) (*raftboltdb.BoltStore, error) {
	open := func(path string) (s *raftboltdb.BoltStore, err error) {
		err = catchCorruption(func() error {
			// Keep the freelist on disk, which is the default. Without it, bbolt scans for free
			// pages on its own goroutine, where a panic on a corrupt file would crash the process.
			s, err = raftboltdb.New(raftboltdb.Options{
				Path: path, NoSync: files.Volatile,
				BoltOptions: &bbolt.Options{
					Timeout: time.Second, NoSync: files.Volatile, NoGrowSync: files.Volatile,
				},
			})
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}
		return s, nil
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return open(path)
	}
	half := path + unfinished
	if err := os.RemoveAll(half); err != nil {
		return nil, err
	}
	s, err := open(half)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(s.Close(), files.Rename(half, path)); err != nil {
		return nil, fmt.Errorf("create %s: %w", path, err)
	}
	return open(path)
}

// catchCorruption runs open, which reads a bbolt file, and converts panics, memory faults and
// corruption errors to ErrCorrupt. bbolt verifies only its first pages, can panic on other corrupt
// pages, and faults if the file is truncated.
func catchCorruption(open func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, r)
		}
	}()
	switch err := open(); {
	case errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrChecksum),
		errors.Is(err, bolterrors.ErrVersionMismatch), errors.Is(err, wal.ErrCorrupt):
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	default:
		return err
	}
}
