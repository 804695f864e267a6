package control

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// planDocument is the JSON form of the rollout plan, the znode that lists all configuration
// rollouts in progress.
type planDocument struct {
	Releases []json.RawMessage `json:"releases,omitempty"`
}

type planEntry struct {
	raw     []byte
	index   int
	changes []change
}

var errMalformedPlan = errors.New("the rollout plan is malformed or not in canonical form")

// storedPlan returns the configuration rollouts in progress, as listed in the plan znode. It omits
// malformed entries that earlier Strata versions accepted: they have no effect, so any caller may
// drop them.
func (r *request) storedPlan() map[string]planEntry {
	if r.plan != nil {
		return r.plan
	}
	r.plan = make(map[string]planEntry)
	var doc planDocument
	if json.Unmarshal(r.data(planPath), &doc) != nil {
		return r.plan
	}
	for i, raw := range doc.Releases {
		var rec record
		if json.Unmarshal(raw, &rec) == nil {
			r.plan[rec.Name] = planEntry{raw, i, rec.Changes}
		}
	}
	return r.plan
}

// authorizePlan authorizes a write to the plan znode, which lists all configuration rollouts in
// progress. The caller needs permission for each rollout that it adds, modifies, reorders or
// removes.
func (r *request) authorizePlan(op *tiers.Op) error {
	// Permissions are checked on the difference between the new and the stored rollout plan, so op
	// must replace exactly the stored version.
	z, ok := r.state.Lookup(planPath)
	if op.Kind != tiers.OpSetData || !ok || !versionMatches(op, &z) || r.repeated("plan", "") {
		return errOperatorOnly
	}
	// Reject a write that leaves the plan unchanged: it needs no permission, but would make other
	// clients' compare-and-sets fail. The exception is a write that accompanies the update of a
	// rollout, as when pausing it.
	if bytes.Equal(op.Data, z.Data) && !r.updatesRollout() {
		return errOperatorOnly
	}
	// Accept only canonical JSON. Otherwise a duplicate "releases" key could carry rollouts that
	// escape the permission check here but that hosts would still apply.
	var doc planDocument
	if json.Unmarshal(op.Data, &doc) != nil {
		return errMalformedPlan
	}
	if canonical, err := json.Marshal(doc); err != nil || !bytes.Equal(canonical, op.Data) {
		return errMalformedPlan
	}
	replaced, lastKept := maps.Clone(r.storedPlan()), -1
	for _, raw := range doc.Releases {
		var rec record
		if json.Unmarshal(raw, &rec) != nil || r.repeated("plan entry", rec.Name) {
			return errMalformedPlan
		}
		if old := replaced[rec.Name]; bytes.Equal(old.raw, raw) && old.index > lastKept {
			lastKept = old.index
			delete(replaced, rec.Name)
		} else if err := r.requireRolloutUpdate(&rec); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(replaced)) {
		if err := r.requireChanges(replaced[name].changes...); err != nil {
			return err
		}
	}
	return nil
}

// updatesRollout reports whether the transaction updates the znode that describes a configuration
// rollout. That op is authorized separately.
func (r *request) updatesRollout() bool {
	for path, kind := range r.written {
		if kind == tiers.OpSetData && tiers.AtOrBelow(path, rolloutsPath) {
			return true
		}
	}
	return false
}
