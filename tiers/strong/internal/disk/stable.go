package disk

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// Stable is a raft.StableStore that monitors its writes with Disk, stores votes atomically, and
// enforces that the term never decreases and that each term has at most one vote. Only Raft's main
// loop may write the term and the vote.
type Stable struct {
	raft.StableStore
	Disk *Disk
	// SeparateKeys reports whether a vote must be stored in Raft's own keys. It may be nil.
	SeparateKeys func() bool
}

// voteSetter is a stable store that can write a term and its vote atomically.
type voteSetter interface {
	SetVote(term uint64, candidate []byte) error
}

var _ voteSetter = storage.BoltStable{}

// IsNotFound reports whether err is a stable store's error for a missing key. Raft's stores share
// the message but no sentinel.
func IsNotFound(err error) bool { return err != nil && err.Error() == "not found" }

// Set implements raft.StableStore.
func (s Stable) Set(key, value []byte) error {
	if string(key) == storage.VoteCandidateKey {
		return s.setVote(value)
	}
	return s.write(string(key), func() error { return s.StableStore.Set(key, value) })
}

// SetUint64 implements raft.StableStore.
func (s Stable) SetUint64(key []byte, value uint64) error {
	switch string(key) {
	case storage.TermKey:
		s.SetTerm(value, nil)
		return nil // Raft panics on an error
	case storage.VoteTermKey:
		// setVote stores the vote's term together with its candidate.
		term, err := s.getUint64(storage.TermKey)
		if err == nil && value != term {
			return s.Disk.violated("Raft tried to vote in term %d, but the stored term is %d", value, term)
		}
		return err
	}
	return s.setUint64(string(key), value)
}

// RepairTerm raises the stored term to the term of the stored vote and to logTerm, the term of the
// last log entry. A directory of a release up to 0.3.0 can have a lower one. It must be called
// before Raft starts.
func (s Stable) RepairTerm(logTerm uint64) error {
	term, termErr := s.getUint64(storage.TermKey)
	voteTerm, voteErr := s.getUint64(storage.VoteTermKey)
	if err := errors.Join(termErr, voteErr); err != nil || term >= max(voteTerm, logTerm) {
		return err
	}
	s.Disk.log.Warn("raising the stored Raft term, which is lower than that of the last vote or log entry",
		"term", term, "vote_term", voteTerm, "log_term", logTerm)
	return s.setUint64(storage.TermKey, max(voteTerm, logTerm))
}

// SetTerm stores the current term and, unless candidate is nil, a vote in that term. It retries
// until it succeeds, which blocks Raft's main loop.
//
// After Disk.Close, it halts the member instead, because Raft then continues in a term that a
// restart would forget, and must neither vote nor acknowledge new entries in it.
func (s Stable) SetTerm(term uint64, candidate []byte) {
	for s.Disk.Damage() == nil {
		stored, err := s.getUint64(storage.TermKey)
		if err == nil && term < stored {
			_ = s.Disk.violated("Raft tried to lower the stored term from %d to %d", stored, term)
			return
		}
		if err == nil && candidate != nil {
			err = s.storeVote(term, candidate)
		} else if err == nil {
			err = s.setUint64(storage.TermKey, term)
		}
		if err == nil || s.Disk.Damage() != nil {
			return
		}
		select {
		case <-s.Disk.closing:
			s.Disk.Spoil(fmt.Errorf("store Raft term %d during shutdown: %w", term, err), "restart it")
		case <-time.After(s.Disk.deadline / 4):
		}
	}
}

// setVote stores a vote for candidate in the current term.
func (s Stable) setVote(candidate []byte) error {
	term, err := s.getUint64(storage.TermKey)
	if err != nil {
		return err
	}
	return s.storeVote(term, candidate)
}

// storeVote raises the stored term to term and stores a vote in it, in one write if possible.
//
// Otherwise, the order matters. Raft writes the vote's term first and its candidate second. A crash
// in between would give the new term's vote to the previous candidate, whose log Raft then does not
// check. In the opposite order, the write of the vote's term is the commit point: until then, the
// new candidate is paired with a term lower than the current one, and Raft rejects all requests
// from such a term.
func (s Stable) storeVote(term uint64, candidate []byte) error {
	voteTerm, voteErr := s.getUint64(storage.VoteTermKey)
	previous, err := s.Get([]byte(storage.VoteCandidateKey))
	if IsNotFound(err) {
		err = nil
	}
	switch err := errors.Join(s.Disk.Damage(), voteErr, err); {
	case err != nil:
		return err
	case voteTerm > term || voteTerm == term && len(previous) > 0 && !bytes.Equal(previous, candidate):
		return s.Disk.violated("Raft tried to vote for %q in term %d after a vote for %q in term %d",
			candidate, term, previous, voteTerm)
	}
	if store, ok := s.StableStore.(voteSetter); ok && (s.SeparateKeys == nil || !s.SeparateKeys()) {
		return s.write(storage.VoteTermKey, func() error { return store.SetVote(term, candidate) })
	}
	// Write even an unchanged term, which a failed attempt may have left visible but not durable.
	if err := s.setUint64(storage.TermKey, term); err != nil {
		return err
	}
	if err := s.write(storage.VoteCandidateKey, func() error {
		return s.StableStore.Set([]byte(storage.VoteCandidateKey), candidate)
	}); err != nil {
		return err
	}
	return s.setUint64(storage.VoteTermKey, term)
}

// getUint64 returns the stored value of key, or 0 if there is none.
func (s Stable) getUint64(key string) (uint64, error) {
	n, err := s.GetUint64([]byte(key))
	if err != nil && !IsNotFound(err) {
		return 0, fmt.Errorf("read %s from the stable store: %w", key, err)
	}
	return n, nil
}

func (s Stable) setUint64(key string, value uint64) error {
	return s.write(key, func() error { return s.StableStore.SetUint64([]byte(key), value) })
}

func (s Stable) write(key string, f func() error) error {
	if err := s.Disk.Files.Err(); err != nil {
		return err
	}
	target := OfStable
	if key == storage.TermKey || key == storage.VoteTermKey || key == storage.VoteCandidateKey {
		target = OfVote
	}
	return s.Disk.Do(target, false, func(*Flight) error { return f() })
}
