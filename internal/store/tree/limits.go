package tree

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// maxACLBytes limits the size of one ACL, in which the scheme auth can repeat a long login. No
// snapshot could be written if a znode exceeded maxChunkBytes.
const maxACLBytes = maxChunkBytes / 2

// OverLimit rejects a transaction that would create a znode deeper than tiers.MaxDepth, set an ACL
// with more than tiers.MaxACL entries or maxACLBytes, or attach a note longer than tiers.MaxNote.
// The member that receives the transaction calls it. Apply does not, so that data from before these
// limits stays valid and all releases apply an entry identically.
func (t *Tree) OverLimit(txn *tiers.Txn) (tiers.Receipt, error) {
	if n := len(txn.Note); n > tiers.MaxNote {
		err := fmt.Errorf("%w: the write's history note has %d bytes; the limit is %d",
			tiers.ErrBadArguments, n, tiers.MaxNote)
		r := tiers.Receipt{Zxid: t.Zxid(), Results: tiers.FailedResults(len(txn.Ops), 0, err)}
		return r, &tiers.OpError{Op: "txn", Err: err}
	}
	for i := range txn.Ops {
		op := &txn.Ops[i]
		err := overLimit(op, txn.Caller)
		if err == nil {
			continue
		}
		r := tiers.Receipt{Zxid: t.Zxid(), Results: tiers.FailedResults(len(txn.Ops), i, err)}
		return r, &tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: err}
	}
	return tiers.Receipt{}, nil
}

func overLimit(op *tiers.Op, caller []tiers.Identity) error {
	switch {
	case op.Kind != tiers.OpCreate && op.Kind != tiers.OpSetACL:
		return nil
	case op.Kind == tiers.OpCreate &&
		len(op.Path) > 2*tiers.MaxDepth && strings.Count(op.Path, "/") > tiers.MaxDepth:
		return fmt.Errorf("%w: the path has more than %d levels",
			tiers.ErrBadArguments, tiers.MaxDepth)
	case len(op.ACL) <= 1:
		return nil
	}
	switch entries, bytes := access.StoredSize(op.ACL, caller); {
	case entries > tiers.MaxACL:
		return fmt.Errorf("%w: the ACL has more than %d entries", tiers.ErrInvalidACL, tiers.MaxACL)
	case bytes > maxACLBytes:
		return fmt.Errorf("%w: the stored ACL would have more than %d MiB; use fewer entries or shorter logins",
			tiers.ErrInvalidACL, maxACLBytes>>20)
	}
	return nil
}
