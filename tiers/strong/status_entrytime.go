package strong

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// timestampSearch is the number of log entries that LastEntryTime reads. Raft's own entries have no
// timestamp, but are rarely consecutive.
const timestampSearch = 16

// LastEntryTime returns the leader's timestamp of the newest log entry that [Recover] found in dir,
// given its result r. Unlike Remains.LastEntry, it also covers entries that change no znode, such as
// the one that precedes a member's removal. It does not modify dir.
func LastEntryTime(dir string, r *Remains) (time.Time, error) {
	left, err := storage.Salvage(dir)
	if err != nil {
		return time.Time{}, fmt.Errorf("strong: read the log in %s: %w", dir, err)
	}
	last := r.LastEntry
	from := max(left.First(), r.LastIndex-min(r.LastIndex, timestampSearch))
	for l, err := range left.Entries(from) {
		if err != nil || l.Index > r.LastIndex { // Recover has reported any damage
			break
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if e, err := tree.DecodeEntry(l.Data); err == nil && e.At > 0 {
			last = time.UnixMilli(e.At).UTC()
		}
	}
	return last, nil
}
