package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong"
)

// ErrExpelled indicates that a reconfiguration has removed this member.
var ErrExpelled = errors.New("removed from the cluster by a reconfiguration: stop this member (\"strata leave\"), add it back with a reconfiguration, or restart it with an empty data directory to rejoin")

const (
	// removalReminderInterval is how often the leader notifies a removed member that still runs.
	// A member that restarts forgets the notice. If it then repeats an interrupted leave, it
	// receives the next notice before that request times out.
	removalReminderInterval = peerrpc.NoLeaderTimeout / 2
	// readmissionDelay is how long a removed member must have a leader before it considers itself
	// part of the cluster again.
	readmissionDelay = time.Second
)

// removalNotice is the request of peerrpc.MethodNotice. The field order is part of the wire format.
type removalNotice struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string   // of the recipient
	Identity [16]byte // of the recipient
	Cluster  string   // of the leader
	Removed  bool     // if false, the recipient is about to be added
}

// Removal tracks whether this member has been removed from its cluster. A member that was down
// during its removal is notified when it returns.
type Removal struct {
	self        string
	log         *slog.Logger
	raft        *strong.Tier
	affiliation *Affiliation
	fleet       bool // removal is the routine way for an instance to lose its vote

	mu          sync.Mutex // guards the fields below
	removed     bool
	leaderSince time.Time // since when the removed member has had a leader, or zero
}

// NewRemoval returns the Removal of a member that is not known to be removed.
func NewRemoval(c *Config) *Removal {
	return &Removal{
		self: c.Name, log: c.Logger, raft: c.Raft, affiliation: c.Greeter.affiliation,
		fleet: c.Fleet,
	}
}

// Err returns ErrExpelled while the member is removed, and otherwise nil.
func (x *Removal) Err() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.removed {
		return ErrExpelled
	}
	return nil
}

// HandleNotice serves peerrpc.MethodNotice.
func (x *Removal) HandleNotice(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var r removalNotice
	if err := wire.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("cannot decode the notice that this member was removed from the cluster: %w", err)
	}
	mine := x.affiliation.ClusterID()
	if r.Name != x.self || r.Identity != x.affiliation.identity || mine != "" && r.Cluster != mine {
		return nil, errors.New("received a notice of removal from the cluster that names a different member")
	}
	x.set(r.Removed)
	return nil, nil
}

func (x *Removal) set(removed bool) {
	x.mu.Lock()
	was := x.removed
	x.removed, x.leaderSince = removed, time.Time{}
	x.mu.Unlock()
	x.raft.SetRemoved(removed)
	switch {
	case removed && !was && x.fleet:
		x.log.Info("this instance is no longer a voter")
	case removed && !was:
		x.log.Error("this member was removed from the cluster and no longer serves clients",
			"err", ErrExpelled)
	case !removed && was:
		x.log.Info("this member is part of the cluster again")
	}
}

// CheckReadmission clears the removal once a leader has replicated to this member for
// readmissionDelay. Call it periodically on followers.
//
// A fleet never adds a removed member again. That member runs only to hand over its records, and
// can still know a leader for some seconds after its removal.
func (x *Removal) CheckReadmission(now time.Time) {
	if x.fleet {
		return
	}
	leader, _ := x.raft.Leader()
	x.mu.Lock()
	switch {
	case leader == "":
		x.leaderSince = time.Time{}
	case x.removed && x.leaderSince.IsZero():
		x.leaderSince = now
	}
	back := x.removed && !x.leaderSince.IsZero() && now.Sub(x.leaderSince) > readmissionDelay
	x.mu.Unlock()
	if back {
		x.set(false)
	}
}
