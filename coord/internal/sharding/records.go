package sharding

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// ElectionName is the name of the coordinator's mutex in the [Records] layout.
const ElectionName = "shard-coordinator"

// Records is the layout of package shard. Each role has its own znode, so that the cost of a change
// is proportional to the shards that move. Every znode has a single writer.
//
//	shards                 the Spec
//	shards/N               the lock of shard N; each contender's data is an Endpoint
//	shards/N/secondary-ID  ephemeral; the Endpoint of a warm secondary
//	instances/ID           ephemeral; a Record
//	assignments/ID/N       an Assignment, written by the coordinator
//	shard-coordinator      the election of the coordinator
type Records struct {
	Path string
	Spec Spec
	Self Record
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
	Weight    int           `json:"weight"`
	Unhealthy bool          `json:"unhealthy,omitempty"`
	MaxMoves  int           `json:"max_moves"`
	Prepare   time.Duration `json:"prepare_ns"`
	Handover  time.Duration `json:"handover_ns"`
	// Stalled lists, in ascending order, the shards for which this instance recently failed to
	// become a ready primary within the Prepare timeout.
	Stalled []int `json:"stalled,omitempty"`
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
		min(r.Prepare, r.Handover) > 0 && max(r.Prepare, r.Handover) <= MaxTimeout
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

const markerPrefix = "secondary-"

func markerPath(path string, shard int, id string) string {
	return LockPath(path, shard) + "/" + markerPrefix + id
}

func (r *Records) electionPath() string    { return r.Path + "/" + ElectionName }
func (r *Records) assignmentsPath() string { return r.Path + "/assignments" }

func (r *Records) registration(
	id string, weight int, unhealthy bool, stalled []int,
) (path string, data []byte) {
	self := r.Self
	self.Weight, self.Unhealthy, self.Stalled = weight, unhealthy, stalled
	return r.Path + "/instances/" + id, encode(self)
}

// verify checks this member's Spec (shard count, secondaries and hash) against the stored one, and
// stores it if the group is new. The stored Spec never changes, because it determines where the
// application keeps its data.
func (r *Records) verify(ctx context.Context, s *session.Session) (release func(), err error) {
	t, query := s.Tier(), tiers.Query{Path: TablePath(r.Path), Want: tiers.WantData}
	view, err := t.Read(ctx, query)
	if errors.Is(err, tiers.ErrNoNode) {
		_, err = t.Read(ctx, tiers.Query{Path: (&Lists{Path: r.Path}).membersPath()})
		if err == nil {
			return nil, fmt.Errorf("%w: the path is used by lock.Shards", ErrMismatch)
		} else if errors.Is(err, tiers.ErrNoNode) {
			err = steps.Ensure(ctx, t, query.Path, encode(r.Spec), tiers.OpenACL)
		}
		if err == nil {
			view, err = t.Read(ctx, query)
		}
	}
	if err != nil {
		return nil, err
	}
	stored, err := DecodeSpec(view.Data)
	if err == nil && stored != r.Spec {
		err = fmt.Errorf("%w: this instance has %v, but the group has %v: correct the "+
			"configuration, or use another path", ErrMismatch, r.Spec, stored)
	}
	return func() {}, err
}

// follow applies the changes in the instance's own directory of assignments.
func (r *Records) follow(ctx context.Context, w *worker) error {
	dir := r.assignmentsPath() + "/" + w.id
	return Follow(ctx, w.session.Tier(), dir, func(u Update) (bool, error) {
		roles := make(map[int]Role)
		for i := range u.Changes {
			name := strings.TrimPrefix(u.Changes[i].Path, dir+"/")
			if shard, ok := parseShard(name); ok && shard < r.Spec.Shards {
				roles[shard] = decodeAssignment(&u.Changes[i]).Role
			}
		}
		w.update(roles, u.Reset)
		return false, nil
	})
}
