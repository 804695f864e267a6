package tiers

import "strings"

// OwnPath is the root of the znodes that Strata uses internally. They are created on first use.
// OwnPath has an implicit readonly route, which is not listed among the configured routes, so
// members and agents read these znodes from local memory.
const OwnPath = "/zookeeper/strata"

// PiecesPath is the znode below which values too large for one transaction are stored in chunks. A
// chunk is immutable, and reveals nothing to a caller that has not read the large value's own
// znode.
const PiecesPath = OwnPath + "/pieces"

// IsPiece reports whether q is a plain read of one chunk of a large value; see [PiecesPath].
// Because chunks are immutable, the result may be cached by path, and a relay may serve it to other
// agents.
func (q *Query) IsPiece() bool {
	return q.Want == WantData && !q.Fresh && q.Watch == nil &&
		strings.HasPrefix(q.Path, PiecesPath+"/")
}
