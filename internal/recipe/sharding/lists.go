package sharding

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/session"
)

// Lists is the layout of lock.Shards. The coordinator writes each member's shards as a list into
// that member's znode:
//
//	members/ID  ephemeral; a member's weight and assigned shards
//	leader      the election of the coordinator
//	shards/N    the lock of shard N
//	kept        assignments that are reserved for absent members
//	count       the number of shards, with an ephemeral child for each member
type Lists struct {
	Path  string
	Count int
	Name  string
	Keep  time.Duration // how long the shards of an absent member are reserved
}

func (l *Lists) membersPath() string  { return l.Path + "/members" }
func (l *Lists) electionPath() string { return l.Path + "/leader" }

// rewritable reports false, because the coordinator also writes a member's znode.
func (l *Lists) rewritable() bool { return false }

func (l *Lists) depart(*session.Session, string) {}

func (l *Lists) registration(id string, r report) (path string, data []byte) {
	if r.Unhealthy {
		r.Weight = 0
	}
	return l.membersPath() + "/" + id, target{Weight: r.Weight, Name: l.Name}.encode()
}

// follow watches the member's znode and applies each new list of shards.
func (l *Lists) follow(ctx context.Context, w *worker) error {
	t := steps.Consistent(w.session.Tier())
	return watchData(ctx, t, l.membersPath()+"/"+w.id, func(data []byte) error {
		to, err := decodeTarget(data)
		if err != nil {
			return err
		}
		roles := make(map[int]Role, len(to.Shards))
		for _, shard := range to.Shards {
			if shard >= l.Count { // the assignment was made for a larger count
				return l.mismatch(fmt.Sprint("at least ", shard+1))
			}
			roles[shard] = Primary
		}
		w.update(roles, true)
		return nil
	})
}

// target is the JSON data of a member's znode in [Lists]. It holds the weight and name that the
// member declared, and the shards assigned to it.
type target struct {
	Weight int    `json:"weight"`
	Name   string `json:"name,omitempty"`
	Shards []int  `json:"shards,omitempty"`
}

func (t target) encode() []byte {
	data, _ := json.Marshal(t) // a target always marshals
	return data
}

var errInvalidTarget = errors.New("znode data is not a valid shard assignment")

func decodeTarget(data []byte) (target, error) {
	var t target
	if err := json.Unmarshal(data, &t); err != nil {
		return target{}, fmt.Errorf("%w: %w", errInvalidTarget, err)
	}
	if err := t.check(); err != nil {
		return target{}, err
	}
	return t, nil
}

func (t target) check() error {
	if t.Weight < 0 || t.Weight > MaxWeight || len(t.Shards) > MaxShards ||
		slices.ContainsFunc(t.Shards, func(shard int) bool {
			return shard < 0 ||
				shard >= MaxShards
		}) {
		return fmt.Errorf("%w: weight or shard number out of range", errInvalidTarget)
	}
	return nil
}
