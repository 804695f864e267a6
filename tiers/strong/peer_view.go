package strong

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// peer is everything that this member knows about another member. Each part has its own age, and
// its users decide how old it may be.
type peer struct {
	// These fields come from the probes that the peer sends while this member is the leader.
	probed       time.Time // when the latest one arrived, or zero
	report       followerReport
	minRoundTrip window.Min // of the reports
	space        diskSpace
	memoryCap    int64 // in bytes, or 0; a follower also learns the lowest from the leader
	survey       receivedSurvey

	// These fields come from this member's own requests.
	link    link
	refusal refusalProbe
}

// peerView holds one record per peer. Heartbeats and replication use it, so its lock is held only
// to copy or update records. It is safe for concurrent use.
type peerView struct {
	mu     sync.Mutex
	byName map[string]*peer // guarded by mu, as are the values
}

// update calls f with the record of a peer, which it creates if necessary. f must not block.
func (v *peerView) update(name string, f func(*peer)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.byName[name] == nil {
		v.byName[name] = new(peer)
	}
	f(v.byName[name])
}

// retain calls keep with each record, which it may modify, and deletes those that it rejects.
func (v *peerView) retain(keep func(name string, p *peer) bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.byName, func(name string, p *peer) bool { return !keep(name, p) })
}

// get returns a copy of a peer's record, which is zero for an unknown peer.
func (v *peerView) get(name string) peer {
	v.mu.Lock()
	defer v.mu.Unlock()
	return *cmp.Or(v.byName[name], &peer{})
}

// collect returns one value for each peer for which f reports one. f must not block.
func collect[T any](v *peerView, f func(*peer) (T, bool)) map[string]T {
	v.mu.Lock()
	defer v.mu.Unlock()
	values := make(map[string]T, len(v.byName))
	for name, p := range v.byName {
		if value, ok := f(p); ok {
			values[name] = value
		}
	}
	return values
}

// follows reports whether p is in contact with this member as its leader.
func (e *engine) follows(p *peer) bool { return time.Since(p.probed) <= e.cfg.MaxHeartbeat }

// followers returns the records of the peers that are in contact with this leader.
func (e *engine) followers() map[string]*peer {
	return collect(&e.view, func(p *peer) (*peer, bool) { return new(*p), e.follows(p) })
}

// Followers returns the voters and non-voters that have probed t as their leader within
// Config.MaxHeartbeat, and for each whether it is up to date, which means that it does not lag. The
// result is empty unless t is the leader.
func (t *Tier) Followers() (upToDate map[string]bool) {
	if !t.isLeader() {
		return nil
	}
	return collect(&t.view, func(p *peer) (bool, bool) { return !p.report.Lagging, t.follows(p) })
}
