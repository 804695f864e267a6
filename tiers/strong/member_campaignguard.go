package strong

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

var errReplaying = errors.New("this member cannot start an election while it replays the log from before it joined")

// campaignGuard keeps a member from campaigning until its log reaches the join index: an index that
// was committed when the member was admitted.
//
// Raft adopts each configuration that it replays. An old one can list a previous owner of this
// member's name as a voter, even as the only one, and the member would then elect itself beside the
// real leader. The guard costs no availability: a member that lacks a committed entry could not win
// an election in the current configuration.
//
// Raft has no option to disable campaigns, so the guard wraps its stable store and refuses to
// record a candidate's vote for itself.
type campaignGuard struct {
	raft.StableStore

	engine    *engine
	joinIndex atomic.Uint64 // zero for members that bootstrapped the cluster
}

func newCampaignGuard(e *engine, stable raft.StableStore) (*campaignGuard, error) {
	g := &campaignGuard{StableStore: stable, engine: e}
	b, err := stable.Get(storage.JoinIndexKey)
	if err != nil && !disk.IsNotFound(err) {
		return nil, fmt.Errorf("strong: read the log index at which this member joined, in %s: %w", e.cfg.Dir, err)
	}
	if len(b) == 8 {
		g.joinIndex.Store(binary.BigEndian.Uint64(b))
	}
	return g, nil
}

// setJoinIndex persists the log index that this member must reach before it may campaign. It must
// succeed before the member accepts its first log entry.
func (g *campaignGuard) setJoinIndex(index uint64) error {
	if err := g.Set(storage.JoinIndexKey, binary.BigEndian.AppendUint64(nil, index)); err != nil {
		return fmt.Errorf("store the log index at which this member joined: %w", err)
	}
	g.joinIndex.Store(index)
	return nil
}

// replaying reports whether this member is still replaying log entries from before it joined, so
// that Raft's configuration may be outdated.
func (g *campaignGuard) replaying() bool { return g.engine.lastIndex() < g.joinIndex.Load() }

// SetUint64 implements raft.StableStore.
func (g *campaignGuard) SetUint64(key []byte, value uint64) error {
	if string(key) == storage.VoteTermKey {
		<-g.engine.started
		if g.replaying() && g.engine.raft.State() == raft.Candidate {
			return errReplaying
		}
	}
	return g.StableStore.SetUint64(key, value)
}
