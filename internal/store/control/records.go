package control

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// These constants set how many of the most recent configuration release and rollout records are
// protected from deletion. Any caller may delete older records.
const (
	retainedReleases = 1000
	retainedRollouts = 200
)

// record holds the fields that authorization needs from the JSON description of a configuration
// release or rollout. It must be decoded with encoding/json, like the full types in coord, so that
// both resolve duplicate and differently cased keys identically.
type record struct {
	Name    string   `json:"name"`
	Undid   string   `json:"undid"`
	Changes []change `json:"changes"`

	valueNames map[string]bool // cache for hasValue
}

type change struct {
	Path    string `json:"path"`
	Deleted bool   `json:"deleted"`
}

var errMalformed = errors.New("the release record is missing or malformed")

// parseRecord decodes the JSON description of the named configuration release. It returns nil if
// data is malformed, names another release, or lists no changed paths, in which case no ACL would
// protect it.
func parseRecord(name string, data []byte) *record {
	var rec record
	if json.Unmarshal(data, &rec) != nil || rec.Name != name || len(rec.Changes) == 0 {
		return nil
	}
	return &rec
}

// hasValue reports whether name is the name of a znode that holds one of the new values being
// rolled out.
func (rec *record) hasValue(name string) bool {
	if rec.valueNames == nil {
		rec.valueNames = make(map[string]bool, len(rec.Changes))
		for _, c := range rec.Changes {
			rec.valueNames[url.PathEscape(c.Path)] = !c.Deleted
		}
	}
	return rec.valueNames[name]
}

// loadRecord decodes the release or rollout description in the znode dir/name, which may be one
// that this transaction creates. It returns nil if the znode is missing or malformed.
func (r *request) loadRecord(dir, name string) *record {
	path := dir + "/" + name
	rec, cached := r.records[path]
	if !cached {
		rec = parseRecord(name, r.data(path))
		r.records[path] = rec
	}
	return rec
}

// authorizeRelease authorizes changes to releases/NAME, the immutable record of an applied
// configuration release. Only the transaction that writes the release's values may create it, so
// the ACLs of those values decide.
func (r *request) authorizeRelease(op *tiers.Op, name string) error {
	switch {
	case op.Kind == tiers.OpDelete && r.isExpired(op.Path, retainedReleases):
		return nil
	case !createsOpen(op), r.repeated("release", ""):
		return errOperatorOnly
	}
	rec := parseRecord(name, op.Data)
	if rec == nil {
		return errMalformed
	}
	for _, c := range rec.Changes {
		kind, written := r.written[c.Path]
		if !written || c.Deleted != (kind == tiers.OpDelete) ||
			tiers.AtOrBelow(c.Path, tiers.OwnPath) {
			return fmt.Errorf("the release record lists a change of %.100q, which is not a value that the transaction changes", c.Path)
		}
	}
	if undone := r.loadRecord(releasesPath, rec.Undid); undone != nil {
		for _, c := range undone.Changes {
			if _, written := r.written[c.Path]; written {
				continue
			}
			if err := r.requireChanges(change{Path: c.Path}); err != nil {
				return err
			}
		}
	}
	if r.loadRecord(rolloutsPath, name) != nil {
		return r.requireRollout(name) // reusing the name would make the rollout's promotion fail
	}
	return nil
}

// authorizeRollout authorizes changes to rollouts/NAME, the znode that describes the gradual
// rollout of a configuration release.
func (r *request) authorizeRollout(op *tiers.Op, name string) error {
	switch {
	case op.Kind == tiers.OpDelete:
		if _, active := r.storedPlan()[name]; active || !r.isExpired(op.Path, retainedRollouts) {
			return errOperatorOnly
		}
		return nil
	case op.Kind == tiers.OpCreate && !createsOpen(op):
		return errOperatorOnly
	case op.Kind == tiers.OpCreate && r.exists(releasesPath+"/"+name):
		// A new rollout must not reuse the name of an applied configuration release, because a
		// rollback of that release would then act on the rollout instead.
		return errors.New("a release with this name has already been applied")
	}
	return r.requireRolloutUpdate(parseRecord(name, op.Data))
}

// requireRolloutUpdate checks that the caller may replace the description of a configuration
// rollout with next. The rollout's list of changed paths must stay the same.
func (r *request) requireRolloutUpdate(next *record) error {
	if next == nil {
		return errMalformed
	}
	if err := r.requireRollout(next.Name); err != nil {
		return err
	}
	if !slices.Equal(next.Changes, r.loadRecord(rolloutsPath, next.Name).Changes) {
		return errors.New("the paths of a staged release cannot change")
	}
	return nil
}

// requireRollout checks that the caller has permission to write every value that the named
// configuration rollout changes.
func (r *request) requireRollout(name string) error {
	rec := r.loadRecord(rolloutsPath, name)
	if rec == nil {
		return errMalformed
	}
	if r.repeated("rollout", name) {
		return nil
	}
	if err := r.requireChanges(rec.Changes...); err != nil {
		return fmt.Errorf("staged release %s: %w", name, err)
	}
	return nil
}

// authorizeStaged authorizes changes to the znodes that hold a rollout's new values (staged/NAME)
// and to the parent of its health reports (reports/NAME). They are created with the rollout and
// never modified, so the values that finally take effect are the ones that hosts tested.
func (r *request) authorizeStaged(op *tiers.Op, name, value string) error {
	if err := r.requireRollout(name); err != nil {
		return err
	}
	begins := op.Kind == tiers.OpCreate && r.isNew(rolloutsPath+"/"+name)
	switch {
	case op.Kind == tiers.OpDelete && tiers.AtOrBelow(op.Path, stagedPath),
		begins && value == "" && createsOpen(op),
		begins && r.loadRecord(rolloutsPath, name).hasValue(value):
		return nil
	}
	return errOperatorOnly
}

// creation is the sort key that orders znodes by age. The time comes first because restoring a
// backup gives all znodes that it recreates the same zxid.
type creation struct {
	time int64
	zxid tiers.Zxid
}

func creationOf(z *Znode) creation { return creation{z.Stat.Ctime, z.Stat.Czxid} }

func (c creation) compare(other creation) int {
	return cmp.Or(cmp.Compare(c.time, other.time), cmp.Compare(c.zxid, other.zxid))
}

// CreationTime returns the ctime of a znode that is created in dir at the time now. The records of
// releases and rollouts are ordered by ctime, so a new one never predates another, even if the
// tree's time was set back. From feature level 4, this is part of the replicated state machine.
func CreationTime(state State, dir string, now int64) int64 {
	if dir != releasesPath && dir != rolloutsPath {
		return now
	}
	for name := range state.Children(dir) {
		z, _ := state.Lookup(dir + "/" + name)
		now = max(now, z.Stat.Ctime)
	}
	return now
}

// isExpired reports whether the znode at path is old enough to be pruned, which means that it is
// not among the newest children of its parent. retained is how many children are kept.
func (r *request) isExpired(path string, retained int) bool {
	dir := tiers.ParentPath(path)
	cutoff, cached := r.cutoffs[dir]
	if !cached {
		var created []creation
		for name := range r.state.Children(dir) {
			z, _ := r.state.Lookup(dir + "/" + name)
			created = append(created, creationOf(&z))
		}
		if len(created) > retained {
			slices.SortFunc(created, creation.compare)
			cutoff = created[len(created)-retained]
		}
		r.cutoffs[dir] = cutoff
	}
	z, ok := r.state.Lookup(path)
	return ok && creationOf(&z).compare(cutoff) < 0
}
