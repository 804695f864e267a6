package storage

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// A restarted member writes Raft's own keys until it knows the feature level, so the formats
// alternate.
func TestLatestVoteWinsInEitherFormat(t *testing.T) {
	path := filepath.Join(t.TempDir(), stableFile)
	for i, step := range []struct {
		write          func(BoltStable) error
		term, voteTerm uint64
		candidate      string
	}{
		{func(s BoltStable) error { return s.SetVote(2, []byte("a")) }, 2, 2, "a"},
		{func(s BoltStable) error { return s.SetUint64([]byte(TermKey), 3) }, 3, 2, "a"},
		{func(s BoltStable) error { return s.Set([]byte(VoteCandidateKey), []byte("b")) }, 3, 2, "a"},
		{func(s BoltStable) error { return s.SetUint64([]byte(VoteTermKey), 3) }, 3, 3, "b"},
		{func(s BoltStable) error { return s.SetVote(4, []byte("c")) }, 4, 4, "c"},
	} {
		store, err := openStable(atomicfile.FS{}, path)
		if err != nil {
			t.Fatal(err)
		}
		s := BoltStable{BoltStore: store}
		writeErr := step.write(s)
		voteTerm, termErr := s.GetUint64([]byte(VoteTermKey))
		candidate, candidateErr := s.Get([]byte(VoteCandidateKey))
		if err := errors.Join(writeErr, termErr, candidateErr, s.Close()); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		if voteTerm != step.voteTerm || string(candidate) != step.candidate {
			t.Errorf("vote after step %d = %q in term %d, want %q in term %d",
				i, candidate, voteTerm, step.candidate, step.voteTerm)
		}
		if got, err := readStable(path); got.term != step.term {
			t.Errorf("term after step %d = %d, %v, want %d", i, got.term, err, step.term)
		}
	}
}
