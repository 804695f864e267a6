package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/strata-coord/strata/internal/sys/deletion"
)

// voteKey holds the last vote that SetVote has stored: its term in 8 bytes, and then the candidate.
const voteKey = "strata/vote"

// BoltStable is raft-boltdb's stable store, with a way to store a term and its vote in one
// transaction. The library commits each of Raft's three keys separately, with two fsyncs each.
//
// SetVote writes voteKey instead, which overrides those keys until they hold a later term. SetVote
// must not be used while the stored data is below feature level 4: until a leader has raised it, an
// operator can return to a release that ignores voteKey.
type BoltStable struct {
	*raftboltdb.BoltStore

	path  string
	watch *deletion.Watch
}

// Set implements raft.StableStore.
func (s BoltStable) Set(key, value []byte) error {
	err := s.BoltStore.Set(key, value)
	return cmp.Or(s.watch.Check(s.path), err)
}

// SetUint64 implements raft.StableStore.
func (s BoltStable) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// SetVote atomically raises the current term and stores a vote in it.
func (s BoltStable) SetVote(term uint64, candidate []byte) error {
	return s.Set([]byte(voteKey), append(binary.BigEndian.AppendUint64(nil, term), candidate...))
}

// Get implements raft.StableStore.
func (s BoltStable) Get(key []byte) ([]byte, error) {
	termKey := string(key)
	switch termKey {
	case TermKey, VoteTermKey:
	case VoteCandidateKey:
		termKey = VoteTermKey
	default:
		return s.BoltStore.Get(key)
	}
	vote, voteErr := s.getOptional(voteKey)
	term, termErr := s.getOptional(termKey)
	switch err := errors.Join(voteErr, termErr); {
	case err != nil:
		return nil, err
	case vote != nil && len(vote) <= 8, term != nil && len(term) != 8:
		return nil, fmt.Errorf("%w: %s has %d bytes, and %s has %d",
			ErrCorrupt, termKey, len(term), voteKey, len(vote))
	case vote == nil || uintOf(vote[:8]) < uintOf(term):
		return s.BoltStore.Get(key)
	case string(key) == VoteCandidateKey:
		return vote[8:], nil
	}
	return vote[:8], nil
}

// GetUint64 implements raft.StableStore.
func (s BoltStable) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	return uintOf(b), err
}

// getOptional returns the stored value of key, or nil if there is none.
func (s BoltStable) getOptional(key string) ([]byte, error) {
	b, err := s.BoltStore.Get([]byte(key))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return b, err
}
