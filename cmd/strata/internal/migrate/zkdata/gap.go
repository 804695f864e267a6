package zkdata

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// firstOfEnsemble is the first transaction of epoch 1.
const firstOfEnsemble tiers.Zxid = 1<<32 | 1

// Gap is a change of epoch between two replayed transactions. The zxid counter restarts in every
// epoch, so zxids cannot show whether transactions are missing there. Only a matching tree digest
// proves that none are missing. Without a digest, the only evidence of a loss is a later
// transaction that contradicts the tree.
type Gap struct{ After, Next tiers.Zxid }

// UnverifiedGap returns the first change of epoch at which a log could be missing unnoticed.
func (s *Server) UnverifiedGap() (Gap, bool) {
	return s.gap, !s.verified && s.gap != Gap{} && s.gap != Gap{0, firstOfEnsemble}
}

// checkStart returns an error unless first can be the first transaction of an empty tree. Only the
// servers of an ensemble, which have a currentEpoch file, start beyond epoch 0. A standalone server
// gets there by starting from a snapshot.
func (s *Server) checkStart(first tiers.Zxid) error {
	inEnsemble := s.Epoch >= uint64(first>>32)
	switch {
	case first <= 1, first == firstOfEnsemble && (inEnsemble || s.hasSnapshot):
		return nil
	case !s.hasSnapshot:
		return fmt.Errorf("%w: the log starts at transaction %v, and there is no complete snapshot of the earlier state: either the snapshots were removed, or the dataLogDir was given instead of the dataDir", ErrIncomplete, first)
	case !inEnsemble:
		return fmt.Errorf("%w: the log starts at transaction %v, but the snapshot is empty and currentEpoch is missing or older: a later snapshot or an earlier log is missing",
			ErrIncomplete, first)
	}
	return nil
}

// advance checks that next can be the next transaction, and notes a change of epoch.
func (s *Server) advance(next tiers.Zxid) error {
	if s.Zxid == 0 {
		if err := s.checkStart(next); err != nil {
			return err
		}
	}
	if !follows(s.Zxid, next) {
		return fmt.Errorf("%w: the transactions between %v and %v are missing: a snapshot or an earlier log is missing", ErrIncomplete, s.Zxid, next)
	}
	if next != s.Zxid+1 {
		if s.gap == (Gap{}) || s.gap == (Gap{0, firstOfEnsemble}) {
			s.gap = Gap{s.Zxid, next}
		}
		// Treat a transaction that contradicts the tree as evidence of missing transactions only if
		// the fuzzy snapshot contains no changes from the new epoch.
		s.exact = s.exact || next > s.latest
	}
	return nil
}

// verifyGap returns an error if there is evidence that transactions are missing between epochs.
func (s *Server) verifyGap() error {
	evidence := s.conflict
	switch {
	case s.verified, s.gap == Gap{}, evidence == "" && !s.mismatch:
		return nil
	case evidence == "":
		evidence = "the tree does not match ZooKeeper's digest"
	}
	return fmt.Errorf("%s: %w: %s: a snapshot or a log is probably missing at a change of epoch, such as between %v and %v", s.source, ErrIncomplete, evidence, s.gap.After, s.gap.Next)
}

// expect records a conflict, if it is the first, when ok is false: the transaction contradicts the
// tree, so earlier ones are probably missing. Znodes in /zookeeper are exempt, because servers
// change them without transactions.
func (r *replay) expect(ok bool, path, otherwise string) {
	if !ok && r.exact && r.conflict == "" && !tiers.AtOrBelow(path, "/zookeeper") {
		r.conflict = fmt.Sprintf("transaction %v cannot apply to %.200q, which %s",
			r.zxid, path, otherwise)
	}
}
