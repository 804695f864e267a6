package sharding

import (
	"encoding/hex"
	"encoding/json"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// State is the parsed subtree of a [Group].
type State struct {
	*Table
	Instances map[string]Record
	// Assignments holds the assignments by instance ID and shard. It has an entry for every
	// assignments/ID znode, even one without children.
	Assignments map[string]map[int]Assignment
	Seats       map[string]Seat
	Drained     map[string]bool // the names of the instances that an operator has drained

	path    string
	barrier tiers.Zxid // the last change of the parent of the assignments
}

// NewState returns an empty state for the group at path.
func NewState(path string) *State {
	return &State{Table: NewTable(path), Instances: make(map[string]Record),
		Assignments: make(map[string]map[int]Assignment), Seats: make(map[string]Seat),
		Drained: make(map[string]bool), path: path}
}

// Load updates s with a change to any of the group's znodes: a shard lock, an instance's
// registration or an assignment.
func (s *State) Load(c *tiers.Change) {
	s.Apply(c)
	s.applyInstance(c)
	s.applyAssignment(c)
}

// applyInstance records the change, and reports true, if it concerns a registration or an
// operator's drain. An invalid registration counts as missing.
func (s *State) applyInstance(c *tiers.Change) (affected bool) {
	if encoded, ok := strings.CutPrefix(c.Path, drainedPath(s.path)+"/"); ok {
		name, err := hex.DecodeString(encoded)
		if err == nil && c.Deleted {
			delete(s.Drained, string(name))
		} else if err == nil {
			s.Drained[string(name)] = true
		}
		return err == nil
	}
	id, ok := strings.CutPrefix(c.Path, s.path+"/instances/")
	if !ok || strings.Contains(id, "/") {
		return false
	}
	r := Record{created: c.Stat.Czxid, modified: c.Stat.Mzxid}
	if c.Deleted || json.Unmarshal(c.Data, &r) != nil || !r.Valid() {
		delete(s.Instances, id)
	} else {
		s.Instances[id] = r
	}
	return true
}

// parseAssignmentPath splits the path of an assignment. For the parent of an instance's
// assignments, shard is -1.
func (s *State) parseAssignmentPath(path string) (id string, shard int, ok bool) {
	rest, ok := strings.CutPrefix(path, s.path+"/assignments/")
	id, name, nested := strings.Cut(rest, "/")
	if !ok || !nested {
		return id, -1, ok
	}
	shard, ok = parseShard(name)
	return id, shard, ok
}

func (s *State) applyAssignment(c *tiers.Change) {
	if c.Path == s.path+"/assignments" {
		s.barrier = c.Stat.Mzxid
	}
	id, shard, ok := s.parseAssignmentPath(c.Path)
	if ok && !c.Deleted && s.Assignments[id] == nil {
		s.Assignments[id] = make(map[int]Assignment)
	}
	switch {
	case !ok:
	case shard >= 0 && c.Deleted:
		delete(s.Assignments[id], shard)
	case shard >= 0:
		s.Assignments[id][shard] = decodeAssignment(c)
	case c.Deleted:
		delete(s.Assignments, id)
		delete(s.Seats, id)
	default:
		if seat, valid := decodeSeat(c.Data); valid {
			s.Seats[id] = seat
		}
	}
}
