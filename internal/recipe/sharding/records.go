package sharding

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// ElectionName is the name of the coordinator's mutex in the [Records] layout.
const ElectionName = "shard-coordinator"

// Records is the layout of package shard. Each role has its own znode, so that the cost of a change
// is proportional to the shards that move.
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
type Records struct {
	Path string
	Spec Spec
	Self Record

	verified bool // the group has had this Spec; used only by verify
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
func (r *Record) StalledOn(shard int) bool {
	_, found := slices.BinarySearch(r.Stalled, shard)
	return found
}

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

func (r *Records) electionPath() string    { return r.Path + "/" + ElectionName }
func (r *Records) assignmentsPath() string { return r.Path + "/assignments" }

func (r *Records) instancePath(id string) string { return r.Path + "/instances/" + id }
func (r *Records) rewritable() bool              { return true }

func (r *Records) registration(id string, status report) (path string, data []byte) {
	self := r.Self
	self.report = status
	return r.instancePath(id), encode(self)
}

// depart marks the seat of an instance that has no grace period, so that a coordinator that is
// recovering from an outage does not wait for it. A failure only delays the reassignment.
func (r *Records) depart(s *session.Session, id string) {
	if r.Self.Stateful && r.Self.Grace == 0 {
		seat := Seat{Record: Record{Endpoint: r.Self.Endpoint}, Closed: true}
		_, _ = tiers.Do(s.Context(), s.Tier(), tiers.Txn{Session: s.ID(),
			Ops: []tiers.Op{setOp(r.assignmentsPath()+"/"+id, encode(seat))}})
	}
}

// verify checks this member's Spec (shard count, secondaries and hash) against the stored one, and
// stores it if the group is new. The stored Spec never changes, because it determines where the
// application keeps its data.
func (r *Records) verify(ctx context.Context, s *session.Session) (release func(), err error) {
	t := steps.Consistent(s.Tier())
	query := tiers.Query{Path: TablePath(r.Path), Want: tiers.WantData}
	view, err := t.Read(ctx, query)
	if errors.Is(err, tiers.ErrNoNode) {
		_, err = t.Read(ctx, tiers.Query{Path: (&Lists{Path: r.Path}).membersPath()})
		if err == nil {
			return nil, fmt.Errorf("%w: the path is used by lock.Shards", ErrMismatch)
		} else if errors.Is(err, tiers.ErrNoNode) {
			err = steps.EnsureShared(ctx, t, query.Path, encode(r.Spec))
		}
		if err == nil {
			view, err = t.Read(ctx, query)
		}
	}
	if err != nil {
		return nil, err
	}
	if r.verified && len(view.Data) == 0 {
		// The group was deleted, and an instance has recreated the znode as the parent of a lock.
		restore := setOp(query.Path, encode(r.Spec))
		restore.Version = view.Stat.Version
		_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{restore}})
		if err != nil && !errors.Is(err, tiers.ErrBadVersion) {
			return nil, err
		}
		return r.verify(ctx, s)
	}
	stored, err := DecodeSpec(view.Data)
	if err == nil && stored != r.Spec {
		err = fmt.Errorf("%w: this instance has %v, but the group has %v: correct the configuration, or use another path", ErrMismatch, r.Spec, stored)
	}
	r.verified = err == nil
	return func() {}, err
}

// follow applies the instance's assignments. It fails with tiers.ErrNoNode if the group or the
// registration has been deleted.
func (r *Records) follow(ctx context.Context, w *worker) error {
	var helpers sync.WaitGroup
	defer helpers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	t := steps.Consistent(w.session.Tier())
	helpers.Go(func() {
		stop(watchData(ctx, t, TablePath(r.Path), func(data []byte) error {
			if stored, err := DecodeSpec(data); err != nil || stored != r.Spec {
				return tiers.ErrNoNode // the group has been replaced
			}
			return nil
		}))
	})
	dir := r.assignmentsPath() + "/" + w.id
	stop(Follow(ctx, t, dir, func(u Update) (bool, error) {
		roles, removes := make(map[int]Role), u.Reset
		var seat Seat
		for i := range u.Changes {
			c := &u.Changes[i]
			n, isShard := parseShard(strings.TrimPrefix(c.Path, dir+"/"))
			if c.Path == dir {
				seat, _ = decodeSeat(c.Data)
			} else if isShard && n < r.Spec.Shards {
				roles[n], removes = decodeAssignment(c).Role, removes || c.Deleted
			}
		}
		if removes {
			// The coordinator also deletes the assignments of an expired session, perhaps before
			// this process notices the expiry. That must not unload any shard.
			if err := retry.Do(ctx, retry.Transient, func() error {
				_, err := t.Read(ctx, tiers.Query{Path: r.instancePath(w.id)})
				return err
			}); err != nil {
				return true, err
			}
		}
		w.update(roles, u.Reset)
		if seat.Process != "" {
			w.takeSeat()
			w.member.respondToProbe(seat.Probe)
		}
		return false, nil
	}))
	return context.Cause(ctx)
}
