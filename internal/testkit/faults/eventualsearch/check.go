package eventualsearch

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// maxExamples is the number of violations of each kind that a failure prints.
const maxExamples = 3

// readOffset delays each attempt of a check. Members reap TTL znodes on a timer, so attempts at
// whole seconds after their start could all see a deletion that is still in flight.
const readOffset = 37 * time.Millisecond

// znode is what a node shows at one path.
type znode struct {
	state
	stat tiers.Stat
}

// tree is all that one node shows.
type tree struct {
	node   *node
	znodes map[string]znode
}

// violations holds descriptions of violations, by their kind.
type violations map[string][]string

// check waits until all members and agents agree on a tree that the oracle allows, and settles the
// keys on that tree. It reports whether the search can continue.
//
// The guarantees set no time limit for convergence. A remaining violation is therefore a failure of
// liveness if the members still do not exchange writes, and otherwise one of safety.
func (s *search) check() bool {
	s.awaitClients()

	var trees []tree
	var found violations
	var err error
	for _, seconds := range []time.Duration{3, 5, 10, 20, 30, 60} {
		s.pass(seconds*time.Second, false)
		<-time.After(readOffset)
		// TTL znodes keep expiring, so all trees must be read at one instant. After Wait, a replay
		// pauses no goroutine until time advances.
		synctest.Wait()
		trees, err = s.readTrees()
		if err != nil {
			continue
		}
		found = s.compare(trees)
		if len(found) == 0 {
			break
		}
		s.logf("not converged yet: %s", strings.Join(slices.Sorted(maps.Keys(found)), ", "))
	}
	s.logf("check")
	if err == nil && len(found) > 0 {
		err = s.probeReplication()
	}
	if err != nil {
		longtest.Livenessf(s.t, "the members have not converged after the faults: %v", err)
		return false
	}

	for path, events := range s.events.takeDeletions() {
		for _, k := range s.byPath[path] {
			// A member that misses a renewal may delete a TTL znode, and its container, for a time.
			if k.ttl == 0 && k.child == nil && len(s.byPath[path]) == 1 && s.listedThroughout(k) {
				s.report(found, "znodes were deleted for a time", path, "events from %v", events)
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(found)) {
		examples := found[kind]
		s.t.Errorf("%d %s:\n%s", len(examples), kind,
			strings.Join(examples[:min(maxExamples, len(examples))], "\n"))
	}

	for _, k := range s.keys {
		s.settle(k, trees[0].znodes[k.path].state)
	}
	s.checked.Add(Znodes, len(trees)*len(s.byPath))
	return len(found) == 0
}

// readTrees returns the trees of the members, followed by those of the agents that cache one.
func (s *search) readTrees() ([]tree, error) {
	readers := s.members()
	if len(readers) == 0 {
		return nil, errors.New("no member is running")
	}
	for _, n := range s.nodes {
		if n.role == coord.Agent {
			readers = append(readers, n)
		}
	}

	var trees []tree
	for _, n := range readers {
		t := tree{n, make(map[string]znode, len(s.keys))}
		readZnode := func(path string) (znode, error) { return s.readZnode(n, path) }
		if n.role == coord.Agent {
			// An agent forwards reads of ACLs, and TTLs would expire meanwhile. Its stats still
			// show the versions of the ACLs.
			readZnode = func(path string) (znode, error) {
				z, err := s.readData(n, path)
				if first := trees[0].znodes[path]; first.data == z.data {
					z.acl = first.acl
				}
				return z, err
			}
		}
		if err := t.add(root, readZnode); err != nil {
			return nil, fmt.Errorf("read the tree of %s: %w", n, err)
		}
		trees = append(trees, t)
	}
	return trees, nil
}

// add reads the znodes at and below a path.
func (t tree) add(path string, readZnode func(path string) (znode, error)) error {
	z, err := readZnode(path)
	if err != nil {
		return err
	}
	t.znodes[path] = z
	if z.stat.NumChildren == 0 {
		return nil
	}
	v, err := read(t.node, path, tiers.WantChildren)
	for _, name := range v.Children {
		if err := t.add(path+"/"+name, readZnode); err != nil {
			return err
		}
	}
	return err
}

// compare compares the trees with the oracle and with each other.
func (s *search) compare(trees []tree) violations {
	found := make(violations)
	for _, k := range s.keys {
		if s.byPath[k.path][0] != k {
			continue
		}
		allowed := s.allowedAt(k.path)
		if k.child != nil && s.retention > 0 && slices.Contains(allowed, implicit) {
			k.forgettable = true
		}
		kind := classify(trees, k, allowed)
		if kind == "" {
			continue
		}
		var shown []string
		for _, t := range trees {
			z := t.znodes[k.path]
			shown = append(shown, fmt.Sprintf("%s shows %v", t.node, z.state))
			if kind == statsDiffer {
				shown = append(shown, fmt.Sprintf("%+v", z.stat))
			}
		}
		s.report(found, kind, k.path, "%s; want the same of %q", strings.Join(shown, ", "), allowed)
	}

	for _, t := range trees {
		for path := range t.znodes {
			if path != root && s.byPath[path] == nil && !s.unknownNames[tiers.ParentPath(path)] {
				s.report(found, "znodes were never created", path, "%s shows it", t.node)
			}
		}
	}
	return found
}

const statsDiffer = "znodes have different stats"

// classify returns the kind of violation at the path of k, or "" if there is none.
func classify(trees []tree, k *key, allowed []state) string {
	kind := ""
	for _, t := range trees {
		z, first := t.znodes[k.path], trees[0].znodes[k.path]
		if k.forgettable {
			z.stat.Cversion = first.stat.Cversion
			z.stat.Pzxid = first.stat.Pzxid
		}
		switch {
		case slices.Contains(allowed, z.state):
		case z.state == missing:
			return "znodes are lost"
		case z.state == implicit:
			return "znodes have lost their data"
		case allowed[0] == missing:
			return "znodes exist after their deletion"
		default:
			return "znodes have outdated content"
		}
		if z.state != first.state {
			kind = "znodes differ between nodes"
		} else if kind == "" && z.stat != first.stat {
			kind = statsDiffer
		}
	}
	return kind
}

// report adds a violation at a path to found, with the last writes of each owner.
func (s *search) report(found violations, kind, path, format string, args ...any) {
	const maxWrites = 8
	lines := []string{path + ": " + fmt.Sprintf(format, args...)}
	for _, k := range s.byPath[path] {
		if k.owner != nil {
			lines = append(lines, fmt.Sprintf("  session %v: %v", k.owner.lease.ID, k.owner.history))
		}
		if k.ttl > 0 {
			lines = append(lines, fmt.Sprint("  TTL ", k.ttl))
		}
		for _, w := range k.writes[max(0, len(k.writes)-maxWrites):] {
			line := fmt.Sprintf("  %v at the last check", w.state)
			if w.node != nil {
				line = fmt.Sprintf("  %v through %s at %s", w.state, w.node, s.events.timestamp(w.at))
			}
			if w.uncertain {
				line += " (uncertain)"
			}
			lines = append(lines, line)
		}
	}
	found[kind] = append(found[kind], strings.Join(lines, "\n"))
}

// probeReplication returns an error unless a new write at each member reaches all the others.
func (s *search) probeReplication() error {
	members := s.members()
	probes := make([]*key, len(members))
	for i, n := range members {
		probes[i] = s.addKey(fmt.Sprint(root, "/probe", len(s.keys)), tiers.Persistent)
		if !s.put(probes[i], n) {
			return fmt.Errorf("%s accepts no write", n)
		}
	}
	s.pass(10*time.Second, false)
	for _, n := range members {
		for i, k := range probes {
			if !s.shows(n, k, k.last().state) {
				return fmt.Errorf("%s does not receive the writes of %s", n, members[i])
			}
		}
	}
	return nil
}
