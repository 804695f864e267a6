package strong

import (
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// checkBeforeIndex returns an error unless x.before is in the log after the snapshot. Call it
// before the replay, which could otherwise reach the entry that ends the process.
func (x *recovery) checkBeforeIndex(left *storage.Remains) error {
	switch {
	case x.before <= x.Snapshot:
		return fmt.Errorf("strong: cannot recover before log entry %d: the snapshot already includes the entries up to %d: choose a later entry or another member; if this directory has already been recovered, omit the index",
			x.before, x.Snapshot)
	case x.before > left.Last():
		return fmt.Errorf("strong: cannot recover before log entry %d: the log ends at entry %d: check the index, or choose a member that has the entry",
			x.before, left.Last())
	}
	return nil
}

// discardLog accounts for the entries from x.before on, without applying them.
func (x *recovery) discardLog(left *storage.Remains) error {
	x.discarded = x.tree.Discard()
	if x.LastIndex+1 == x.before {
		for l, err := range left.Entries(x.before) {
			if err != nil {
				x.Damage = append(x.Damage, err.Error())
				break
			}
			x.Discarded++
			x.Term = max(x.Term, l.Term)
			if err := x.discardEntry(l); err != nil {
				x.Damage = append(x.Damage,
					fmt.Sprintf("discarded log entry %d is unreadable: %v", l.Index, err))
			}
		}
	}
	if x.Discarded == 0 {
		return fmt.Errorf("strong: cannot recover before log entry %d: the log is readable only up to entry %d (%s): choose another member, or omit the index",
			x.before, x.LastIndex, strings.Join(x.Damage, "; "))
	}
	return nil
}

// discardEntry records what the new cluster must know about a discarded entry. It returns a panic
// as an error, because decoding this entry may be the step that has stopped the members.
func (x *recovery) discardEntry(l *raft.Log) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	if l.Type == raft.LogConfiguration {
		// Raft uses a configuration as soon as it is stored. The last one has this member's address,
		// and names the members that must discard their directories.
		x.Servers = serversOf(raft.DecodeConfiguration(l.Data))
	}
	if l.Type != raft.LogCommand {
		return nil
	}

	e, err := tree.DecodeEntry(l.Data)
	if err != nil {
		return err
	}
	for _, b := range e.Batches {
		x.incarnations[b.Origin.Member] = max(x.incarnations[b.Origin.Member], b.Origin.Incarnation)
	}
	if len(e.Settings) > 0 {
		x.RevertedSettings = append([]byte{}, x.tree.Settings()...)
	}
	x.discarded.Add(e)
	return nil
}
