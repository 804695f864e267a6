package sharding

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Group locates the znodes of a shard group. Each role has its own znode, so that the cost of a
// change is proportional to the shards that move.
//
//	shards                 the Spec
//	shards/N               the lock of shard N, with a Served; a contender has an Endpoint
//	shards/N/loading-ID    ephemeral; the Endpoint of an instance that is loading it
//	shards/N/secondary-ID  ephemeral; the Endpoint of an instance that has loaded it
//	instances/ID           ephemeral; a Record
//	assignments/ID         a Seat, written by the coordinator
//	assignments/ID/N       an Assignment, written by the coordinator
//	drained/NAME           an operator's drain of the instance whose name is NAME in hexadecimal
//	shard-coordinator      the election of the coordinator
//
// An ID identifies one registration, which lasts at most as long as its session.
type Group struct {
	Path string
	Spec Spec
}

// Endpoint identifies an instance to routers.
type Endpoint struct {
	ID   string `json:"id,omitempty"`
	Name string `json:"name"`
	Addr string `json:"addr,omitempty"`
	Zone string `json:"zone,omitempty"`
}

// Encode returns the stored form of e for the registration id.
func (e Endpoint) Encode(id string) []byte {
	e.ID = id
	return encode(e)
}

// Record is the registration of an instance. It includes the instance's own limits, so that they do
// not depend on which instance is the coordinator.
type Record struct {
	Endpoint
	report
	MaxMoves int           `json:"max_moves"`
	Prepare  time.Duration `json:"prepare_ns"`
	Handover time.Duration `json:"handover_ns"`
	Grace    time.Duration `json:"grace_ns,omitempty"`
	Stateful bool          `json:"stateful,omitempty"` // it has a Replica callback
	// MaxCopies limits its assignments, unless it is 0.
	MaxCopies int `json:"max_copies,omitempty"`

	created, modified tiers.Zxid
}

// report is the part of a registration that the [Member] provides.
type report struct {
	// Process is the same in all registrations of one member.
	Process   string `json:"process,omitempty"`
	Weight    int    `json:"weight"`
	Unhealthy bool   `json:"unhealthy,omitempty"`
	// Stalled and Unloadable list, in ascending order, the shards for which the instance recently
	// missed the deadline to become a ready primary, and to load the shard.
	Stalled    []int `json:"stalled,omitempty"`
	Unloadable []int `json:"unloadable,omitempty"`
	// These list the shards whose Primary and Replica callback is unstable; see Task.
	UnstablePrimaries []int        `json:"unstable_primaries,omitempty"`
	UnstableCopies    []int        `json:"unstable_copies,omitempty"`
	Errors            []ShardError `json:"errors,omitempty"`
	Probed            string       `json:"probed,omitempty"` // the latest Seat.Probe
}

// ShardError is the latest error of the Primary callback (role Primary) or the Replica callback
// (role Secondary) of a shard.
type ShardError struct {
	Shard   int    `json:"shard"`
	Role    Role   `json:"role"`
	Message string `json:"message"`
}

// StalledOn reports whether r.Stalled contains the shard.
func (r *Record) StalledOn(shard int) bool { return contains(r.Stalled, shard) }

// MaxTimeout limits the timeouts in a [Record].
const MaxTimeout = 24 * time.Hour

// Valid reports whether all numbers in r are within their limits.
func (r *Record) Valid() bool {
	return r.Weight >= 0 && r.Weight <= MaxWeight && r.MaxMoves > 0 &&
		r.MaxCopies >= 0 && r.MaxCopies <= MaxShards &&
		min(r.Prepare, r.Handover) > 0 && r.Grace >= 0 &&
		max(r.Prepare, r.Handover, r.Grace) <= MaxTimeout
}

// Assignment is the role of an instance for one shard.
type Assignment struct {
	Role Role `json:"role"`
	// Reason is why the instance became the primary, or why a move is being prepared.
	Reason string `json:"reason,omitempty"`
	// Becomes is the role that the instance is preparing to take over during a shard move, and From
	// is the instance that still has that role. Both are empty otherwise.
	Becomes Role   `json:"becomes,omitempty"`
	From    string `json:"from,omitempty"`
}

// decodeAssignment returns the zero Assignment for a deleted or invalid znode.
func decodeAssignment(c *tiers.Change) Assignment {
	var a Assignment
	if c.Deleted || json.Unmarshal(c.Data, &a) != nil || a.Role != Primary && a.Role != Secondary {
		return Assignment{}
	}
	return a
}

func (g *Group) electionPath() string    { return g.Path + "/shard-coordinator" }
func (g *Group) assignmentsPath() string { return g.Path + "/assignments" }

func (g *Group) instancePath(id string) string { return g.Path + "/instances/" + id }

// registration returns the data of the ephemeral znode that represents the member.
func (m *Member) registration(status report) []byte {
	self := m.cfg.Self
	self.report = status
	return encode(self)
}

// depart is called before a member that leaves the group deletes its registration. It marks the
// seat of an instance that has no grace period, so that a coordinator that is recovering from an
// outage does not wait for it. A failure only delays the reassignment.
func (m *Member) depart(s *session.Session, id string) {
	if self := &m.cfg.Self; self.Stateful && self.Grace == 0 {
		seat := Seat{Endpoint: self.Endpoint, Closed: true}
		_ = steps.ApplyInSession(s.Context(), s.Tier(), s.ID(),
			steps.Set(m.cfg.assignmentsPath()+"/"+id, encode(seat)))
	}
}

// verifySpec checks this member's Spec (shard count, secondaries and hash) against the stored one,
// and stores it if the group is new. The stored Spec never changes, because it determines where the
// application keeps its data.
func (m *Member) verifySpec(ctx context.Context, s *session.Session) error {
	t, spec := steps.Consistent(s.Tier()), m.cfg.Spec
	query := tiers.Query{Path: TablePath(m.cfg.Path), Want: tiers.WantData}
	view, err := t.Read(ctx, query)
	if errors.Is(err, tiers.ErrNoNode) {
		// A group of lock.Shards has no table while it has no locks, but it keeps this znode.
		_, err = t.Read(ctx, tiers.Query{Path: m.cfg.Path + "/members"})
		if err == nil {
			return errOtherLayout
		} else if errors.Is(err, tiers.ErrNoNode) {
			err = steps.EnsureShared(ctx, t, query.Path, encode(spec))
		}
		if err == nil {
			view, err = t.Read(ctx, query)
		}
	}
	if err != nil {
		return err
	}
	if m.verified && len(view.Data) == 0 {
		// The group was deleted, and an instance has recreated the znode as the parent of a lock.
		restore := steps.Set(query.Path, encode(spec))
		restore.Version = view.Stat.Version
		err := steps.Apply(ctx, t, restore)
		if err != nil && !errors.Is(err, tiers.ErrBadVersion) {
			return err
		}
		return m.verifySpec(ctx, s)
	}
	stored, err := DecodeSpec(view.Data)
	if err == nil && stored != spec {
		err = fmt.Errorf("%w: this instance has %v, but the group has %v: correct the configuration, or use another path", ErrMismatch, spec, stored)
	}
	m.verified = err == nil
	return err
}
