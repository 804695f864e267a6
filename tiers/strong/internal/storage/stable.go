package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// What is in the stable store besides raft's own.
var (
	IncarnationKey = []byte("strata/incarnation") // how often the member has started, 4 bytes
	ReachKey       = []byte("strata/reach")       // up to which entry the log has reached, 8 bytes
	JoinIndexKey   = []byte("strata/joinindex")   // log index at which the member joined, 8 bytes
)

// LastVoteTermKey is the first key that Raft writes when it votes.
const LastVoteTermKey = "LastVoteTerm"

// raftKeys are raft's own.
var (
	currentTermKey = []byte("CurrentTerm")
	raftKeys       = [][]byte{currentTermKey, []byte(LastVoteTermKey), []byte("LastVoteCand")}
)

// stableFacts is what the checks of a start need of the stable store.
type stableState struct {
	term        uint64
	incarnation uint32
	reach       uint64
}

// readStable reads all that is kept in the file at path, and changes nothing.
func readStable(path string) (x stableState, err error) {
	err = catchCorruption(func() error {
		s, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
			Timeout: time.Second, ReadOnly: true, PreLoadFreelist: true,
		}})
		if err != nil {
			return err
		}
		values := make(map[string][]byte)
		for _, key := range append([][]byte{IncarnationKey, ReachKey, JoinIndexKey}, raftKeys...) {
			b, err := s.Get(key)
			if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
				return errors.Join(err, s.Close())
			}
			values[string(key)] = b
		}
		x.term = uintOf(values[string(currentTermKey)])
		x.incarnation = uint32(uintOf(values[string(IncarnationKey)]))
		x.reach = uintOf(values[string(ReachKey)])
		return s.Close()
	})
	if err != nil {
		return x, fmt.Errorf("open %s: %w", path, err)
	}
	return x, nil
}

// uintOf returns a number of 4 or 8 bytes; 0 if there is none.
func uintOf(b []byte) uint64 {
	switch len(b) {
	case 4:
		return uint64(binary.BigEndian.Uint32(b))
	case 8:
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// openStable opens the store for writing. A new one is there whole or not at all.
func openStable(path string) (*raftboltdb.BoltStore, error) {
	open := func(path string) (s *raftboltdb.BoltStore, err error) {
		err = catchCorruption(func() error {
			// The list of free pages is kept: without one, bbolt looks for them in a goroutine of
			// its own, where a damaged file would end the process.
			s, err = raftboltdb.New(raftboltdb.Options{
				Path: path, BoltOptions: &bbolt.Options{Timeout: time.Second},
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
	if err := errors.Join(
		s.Close(), os.Rename(half, path), syncDir(filepath.Dir(path)),
	); err != nil {
		return nil, fmt.Errorf("make %s: %w", path, err)
	}
	return open(path)
}

// intact runs open, which reads a file that may be damaged: bbolt checks its first pages only, may
// panic on what others hold, and faults where its file is too short.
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
