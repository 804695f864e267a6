package eventualsearch

import (
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
)

const (
	persistentZnodes = 3000
	ttlZnodes        = 200
	containers       = 12
	queues           = 3
	// renewEvery is the interval at which the TTL child of a container is renewed.
	renewEvery = 5 * time.Second
)

// load holds the znodes and clients of a seed.
type load struct {
	contents    contents
	directories []*key
	persistent  []*key
	expiring    []*key
	containers  []*container
	queues      []*key   // the parents of sequential znodes
	sequential  []*key   // excludes those whose create has an unknown outcome
	shared      []string // the paths at which several owners create a znode
	clients     []*client
	// unknownNames holds the parents of the sequential creates that have an unknown outcome.
	unknownNames map[string]bool
}

// container is a container znode with one child. With a TTL child, it resembles Curator's
// PersistentTtlNode.
type container struct {
	*key
	renewer *node // renews the TTL child; if nil, the child is left to expire
}

// populate defines the keys, and creates most of their znodes through several members.
func (s *search) populate() {
	s.contents = newContents(s.maxData)
	s.unknownNames = make(map[string]bool)
	for i := range pick(s.rand, 5, 40, 300) {
		s.directories = append(s.directories, s.addKey(fmt.Sprint(root, "/dir", i), tiers.Persistent))
	}
	for i := range queues {
		s.queues = append(s.queues, s.addKey(fmt.Sprint(root, "/queue", i), tiers.Persistent))
	}
	for _, k := range slices.Concat(s.directories, s.queues) {
		if n := s.anyMember(); !s.put(k, n) {
			s.t.Fatalf("create %s at %s: the write failed in a healthy cluster", k.path, n)
		}
	}

	for range persistentZnodes {
		s.persistent = append(s.persistent, s.addKey(s.newPath("persistent"), tiers.Persistent))
	}
	for range ttlZnodes {
		k := s.addKey(s.newPath("ttl"), tiers.PersistentTTL)
		k.ttl = s.margin + s.seconds(20, 150)
		s.expiring = append(s.expiring, k)
	}
	for range containers {
		k := s.addKey(s.newPath("container"), tiers.Container)
		k.child = s.addKey(k.path+"/child", pick(s.rand, tiers.Persistent, tiers.PersistentTTL))
		if k.child.mode.IsTTL() {
			k.child.ttl = s.margin + 4*renewEvery
		}
		s.containers = append(s.containers, &container{key: k})
	}
	if s.deployment == Cluster {
		s.addMember("agent").role = coord.Agent
	}

	s.pass(5*time.Second, false)
	for batch := range slices.Chunk(slices.Concat(s.persistent, s.expiring), 500) {
		n := s.anyMember()
		for _, k := range batch {
			s.put(k, n)
		}
	}
	if s.deployment != Fleet && !s.oneIn(8) {
		// The runs of all members but the first come in later pages of a sync.
		for _, n := range s.members()[1:] {
			s.pass(3*time.Second, false)
			s.seedSummary(n)
		}
	}
	if !s.awaitReady() || !s.check() {
		s.t.Fatal("the cluster did not converge without faults")
	}
}

// newPath returns an unused path in a random directory.
func (s *search) newPath(prefix string) string {
	return fmt.Sprint(pick(s.rand, s.directories...).path, "/", prefix, len(s.keys))
}

// replenish replaces the sessions, containers and shared paths that have ended. It relies on all
// members having the same znodes, so it must follow a check.
func (s *search) replenish() {
	s.replenishClients()
	for _, c := range s.containers {
		n := s.anyMember()
		c.child.interrupted = c.child.last().state == missing
		switch {
		case c.last().state == missing:
			if s.put(c.key, n) && s.put(c.child, n) {
				c.child.interrupted = false
			}
		case c.last().state == implicit, s.oneIn(10):
			s.delete(c.child, n)
			c.renewer = nil
			continue
		default:
			s.put(c.child, n)
		}
		if c.child.ttl > 0 {
			c.renewer = n
		}
	}

	s.shared = slices.DeleteFunc(s.shared, func(path string) bool {
		return s.oneIn(3) && s.deleteShared(path)
	})
}

// renewContainers renews the TTL children that are due.
func (s *search) renewContainers() {
	for _, c := range s.containers {
		if c.renewer == nil || time.Since(c.child.last().at) < renewEvery {
			continue
		}
		if !c.renewer.isMember() || !s.put(c.child, c.renewer) {
			c.renewer = s.anyMember()
		}
	}
}

// writeSome makes the writes of one busy step.
func (s *search) writeSome() {
	s.burst(s.anyMember(), s.rand.IntN(4))
	if k := pick(s.rand, s.expiring...); s.oneIn(10) {
		s.delete(k, s.anyMember())
	} else {
		s.put(k, s.anyMember())
	}
	if s.oneIn(3) {
		s.createSequential(s.anyMember())
	}
	if s.oneIn(20) {
		s.createUncontested(s.anyMember())
	}
	if len(s.sequential) > 0 && s.oneIn(5) {
		s.delete(pick(s.rand, s.sequential...), s.anyMember())
	}
	if s.oneIn(5) { // this includes the agents
		s.put(pick(s.rand, s.persistent...), pick(s.rand, s.nodes...))
	}
	if len(s.clients) > 0 {
		s.writeEphemeral(pick(s.rand, s.clients...))
		s.writeEphemeral(pick(s.rand, s.clients...))
		s.writeShared()
	}
}

// burst writes random persistent znodes at the member n, without letting time pass.
func (s *search) burst(n *node, count int) {
	deletePercent := pick(s.rand, 10, 10, 50)
	if !n.isMember() {
		return
	}
	// Time passes only if n has stopped serving its replica, and then each write could take
	// seconds.
	for start := time.Now(); count > 0 && time.Since(start) == 0; count-- {
		s.changePersistent(n, deletePercent)
	}
}

// changePersistent tries to write a random persistent znode at n, and reports whether it has.
func (s *search) changePersistent(n *node, deletePercent int) bool {
	switch k, percent := pick(s.rand, s.persistent...), s.rand.IntN(100); {
	case percent < deletePercent:
		return s.delete(k, n)
	case percent >= 90:
		return s.setACL(k, n)
	default:
		return s.put(k, n)
	}
}

// createSequential creates a sequential znode at n. Its name must be new, and must sort after the
// siblings that n shows.
func (s *search) createSequential(n *node) {
	if !n.isMember() {
		return
	}
	parent := pick(s.rand, s.queues...).path
	siblings, err := read(n, parent, tiers.WantChildren)
	if err != nil {
		return
	}
	result := state{data: s.contents.next()}
	w, path, err := s.submit(n, nil, tiers.Op{
		Kind: tiers.OpCreate, Mode: tiers.PersistentSequential, Path: parent + "/item-",
		Data: s.contents.encodeData(result.data), ACL: tiers.OpenACL,
	})
	if w.holder == nil || w.uncertain {
		s.unknownNames[parent] = true
		return
	} else if err != nil {
		return
	}

	if s.byPath[path] != nil {
		s.t.Fatalf("a sequential create at %s returned %s, want a name that has never been issued", n, path)
	}
	if len(siblings.Children) > 0 && path <= parent+"/"+slices.Max(siblings.Children) {
		s.t.Errorf("a sequential create at %s returned %s, want a name after %s",
			n, path, slices.Max(siblings.Children))
	}
	k := s.addKey(path, tiers.Persistent)
	w.state = result
	s.record(k, w)
	s.sequential = append(s.sequential, k)
	s.checked.Add(sequentialNames, 1)
}

// writeShared lets several owners create one path before their members receive each other's znodes,
// or lets the owner of the visible znode at such a path change it.
func (s *search) writeShared() {
	if len(s.shared) > 0 && !s.oneIn(8) {
		k := pick(s.rand, s.byPath[pick(s.rand, s.shared...)]...)
		if k.owner != nil && k.owner.connected() && k.last().state != missing {
			s.put(k, k.owner.node)
		}
		return
	}

	path := s.newPath("shared")
	created := 0
	for _, i := range s.rand.Perm(len(s.clients))[:min(3, len(s.clients))] {
		if c := s.clients[i]; c.connected() && replicaFor(c.node, c) != nil {
			k := s.addKey(path, tiers.Ephemeral)
			k.owner = c
			if s.put(k, c.node) {
				created++
			}
		}
	}
	if s.oneIn(3) && s.put(s.addKey(path, tiers.Persistent), s.anyMember()) {
		created++
	}
	if created > 1 {
		s.shared = append(s.shared, path)
		s.checked.Add(sharedPaths, 1)
	}
}

// deleteShared deletes a path with several owners, at a member that has all their znodes. It
// reports whether that has succeeded.
func (s *search) deleteShared(path string) bool {
	n := s.anyMember()
	w, _, err := s.submit(n, nil, tiers.Op{Kind: tiers.OpDelete, Path: path})
	if err != nil && !w.uncertain {
		return false
	}
	w.storedAt = time.Now().Add(ownFlush) // all the znodes may have been ephemeral
	for _, k := range s.byPath[path] {
		s.record(k, w)
	}
	return true
}
