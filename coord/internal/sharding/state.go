package sharding

import (
	"encoding/json"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// State is the parsed subtree of a group in the [Records] layout.
type State struct {
	*Table
	Instances map[string]Record
	// Assignments holds the assignments by instance ID and shard. It has an entry for every
	// assignments/ID znode, even one without children.
	Assignments map[string]map[int]Assignment

	path    string
	barrier tiers.Zxid // the last change of the parent of the assignments
}

// NewState returns an empty state for the group at path.
func NewState(path string) *State {
	return &State{Table: NewTable(path), Instances: make(map[string]Record),
		Assignments: make(map[string]map[int]Assignment), path: path}
}

// Load updates s with a change to any of the group's znodes: a shard lock, an instance's
// registration or an assignment.
func (s *State) Load(c *tiers.Change) {
	s.Apply(c)
	s.applyInstance(c)
	s.applyAssignment(c)
}

// applyInstance records the change if it concerns a registration, and returns the instance's ID. An
// invalid registration counts as missing.
func (s *State) applyInstance(c *tiers.Change) (id string, affected bool) {
	id, ok := strings.CutPrefix(c.Path, s.path+"/instances/")
	if !ok || strings.Contains(id, "/") {
		return "", false
	}
	var r Record
	if c.Deleted || json.Unmarshal(c.Data, &r) != nil || !r.Valid() {
		delete(s.Instances, id)
	} else {
		s.Instances[id] = r
	}
	return id, true
}

func (s *State) applyAssignment(c *tiers.Change) {
	if c.Path == s.path+"/assignments" {
		s.barrier = c.Stat.Mzxid
	}
	rest, ok := strings.CutPrefix(c.Path, s.path+"/assignments/")
	if !ok {
		return
	}
	id, name, _ := strings.Cut(rest, "/")
	shard, isShard := parseShard(name)
	switch {
	case c.Deleted && name == "":
		delete(s.Assignments, id)
	case c.Deleted && isShard:
		delete(s.Assignments[id], shard)
	case !c.Deleted:
		if s.Assignments[id] == nil {
			s.Assignments[id] = make(map[int]Assignment)
		}
		if isShard {
			s.Assignments[id][shard] = decodeAssignment(c)
		}
	}
}
