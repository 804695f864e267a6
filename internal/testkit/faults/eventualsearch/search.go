// Package eventualsearch runs the eventual tier through random faults on fake time. It checks that
// a znode disappears only because a client, the end of its session or its TTL has removed it, and
// that all members then agree. It also checks that concurrent creates have one winner while all
// members reach each other.
//
// A seed selects a [Deployment], and runs several rounds of writes and faults. After each round,
// the search repairs all faults, and compares every member's tree with an oracle that knows nothing
// of records, version vectors or hybrid clocks; see the comment on key.
//
// Small trees and short faults leave most of the tier's code unused. The search therefore makes
// these choices:
//
//   - There are thousands of znodes whose data does not compress, so that syncs have several pages.
//     Links have a limited rate, and some faults begin while a page is in flight.
//   - Most seeds shorten the retention of tombstones from a day to a few minutes. Members are
//     absent for longer than that, and have short runs that the others forget.
//   - A crash loses the writes that the journal has not synced. Members crash just after they have
//     acknowledged writes on a slow disk, and while their disk stalls.
package eventualsearch

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// Znodes is the subject that counts the comparisons of a node's znode with the oracle.
const Znodes = "znodes"

// These are the other subjects that Run counts.
const (
	interruptedSyncs = "interrupted syncs"
	reconciliations  = "reconciliations"
	unflushedWrites  = "unflushed writes"
	savedWrites      = "writes just before a crash"
	races            = "races of creates"
	conflicts        = "conflicting writes"
	aclChanges       = "ACL changes"
	sequentialNames  = "sequential names"
	sharedPaths      = "paths with several owners"
	sessionMoves     = "session moves"
	handovers        = "handovers"
)

// Mechanisms returns the subjects, other than [Znodes], that a few consecutive seeds must reach.
func Mechanisms() []string {
	return []string{
		wiretap.SyncPages, wiretap.RunSummaries, interruptedSyncs, reconciliations, unflushedWrites,
		savedWrites, races, conflicts, aclChanges, sequentialNames, sharedPaths, sessionMoves, handovers,
	}
}

// Deployment is the kind of cluster that a seed runs.
type Deployment string

const (
	// Standalone members are eventual tiers without Raft or sessions. They need the least CPU time.
	Standalone Deployment = "standalone"
	// Cluster has voters, an agent, and clients with sessions.
	Cluster Deployment = "cluster"
	// Fleet has instances with the role coord.Auto, and clients with sessions.
	Fleet Deployment = "fleet"
)

// DeploymentOf returns the deployment of a seed. Four consecutive seeds cover all deployments.
func DeploymentOf(seed uint64) Deployment {
	return []Deployment{Fleet, Standalone, Cluster, Standalone}[seed%4]
}

const (
	root   = "/services"
	rounds = 3
	// shortRetention replaces the 24 hours of eventual.Config.TombstoneAge.
	shortRetention = 4 * time.Minute
	// reapInterval replaces the minute of coord.Config.ContainerCheckInterval.
	reapInterval = 10 * time.Second
)

// scenario holds the choices that apply to all rounds of a seed.
type scenario struct {
	deployment Deployment
	founders   int
	retention  time.Duration // 0 selects the default, which no fault outlasts
	skew       time.Duration // the largest offset of a member's wall clock
	rate       int           // the bytes per second in each direction of a connection
	maxData    int           // the largest size of a znode's data
	longRound  int           // the round, if any, in which a partition outlasts the retention
	conflicts  bool          // members also write persistent znodes whose last write they lack
}

func newScenario(seed uint64, r *rand.Rand) scenario {
	s := scenario{
		deployment: DeploymentOf(seed),
		founders:   pick(r, 3, 3, 3, 4, 5),
		retention:  shortRetention,
		skew:       pick(r, 0, 0, 2*time.Second, 10*time.Second),
		rate:       pick(r, 1<<20, 5<<20, 100<<20),
		maxData:    pick(r, 800, 1200, 2000),
		conflicts:  r.IntN(2) == 0,
	}
	s.longRound = r.IntN(rounds)
	if s.deployment != Standalone && r.IntN(2) == 0 {
		s.longRound = rounds // such a round takes most of the CPU time of whole members
	}
	if s.deployment == Fleet {
		s.founders = pick(r, 4, 5, 6)
	}
	if r.IntN(4) == 0 {
		// A member ignores clocks that are over a minute ahead. Such an offset would amount to
		// several hours if the retention were short.
		s.retention = 0
		s.skew = pick(r, 0, 50*time.Second)
	}
	return s
}

func (s scenario) String() string {
	return fmt.Sprintf("%s of %d, retention %v, skew %v, %d bytes/s, data of up to %d bytes, conflicts: %t",
		s.deployment, s.founders, s.retention, s.skew, s.rate, s.maxData, s.conflicts)
}

// search runs one seed. Only the test's goroutine uses it, unless a field's comment says otherwise.
type search struct {
	*cluster
	*oracle
	load

	// away holds the members that stay partitioned for longer than the retention.
	away []*node
	// diskLost is set once a round has lost or added a disk. Losing another one could destroy the
	// quorum, or the last replica of a znode.
	diskLost bool
	// interruptions is the number of syncs that remain to be interrupted. The network reads it.
	interruptions atomic.Int32
	// pages receives the two hosts of a sync while one of its pages is in flight.
	pages chan [2]string
}

// Internals gives the search access to a node's parts. Only the tests of package coord can provide
// it.
type Internals struct {
	// TuneEventual makes a member pass the configuration of its eventual tier to a function.
	TuneEventual func(*coord.Config, func(*eventual.Config))
	// MemberTier returns the tree of a node's own member, or nil unless that serves eventual
	// routes.
	MemberTier func(*coord.Node) tiers.Tier

	// flaw, if not nil, wraps each standalone tier to inject a bug. Its result must be comparable.
	flaw func(tiers.Tier) tiers.Tier
}

// Run runs one seed. It must be called on fake time.
func Run(t testing.TB, seed uint64, checked *longtest.Coverage, internals Internals) {
	c := newCluster(t, seed, checked, internals)
	s := &search{cluster: c, oracle: newOracle(c.skew), pages: make(chan [2]string, 1)}
	c.whileWaiting = func() { s.driveClients(false) }
	c.tapLinks(s.offerPage)

	for range c.founders {
		c.addMember("m").founder = true
	}
	for _, n := range c.nodes {
		n.join = c.addresses()
	}
	if !s.awaitReady() {
		t.Fatal("the cluster did not start")
	}
	s.populate()

	for round := range rounds {
		s.outlastsRetention = s.retention > 0 && (round == s.longRound || s.oneIn(10))
		s.runRound(round)
		if !s.awaitReady() || !s.check() {
			return
		}
	}
	// A reconciliation can still follow the last check.
	s.pass(20*time.Second, false)
	s.check()
}

// step lets up to a second pass. Clients send heartbeats and renew their TTL znodes. If busy is
// set, they also write other znodes, and move between nodes.
func (s *search) step(busy bool) {
	s.collectStarted()
	s.driveClients(busy)
	s.renewContainers()
	if busy {
		s.writeSome()
	}
	select {
	case <-time.After(time.Second):
	case hosts := <-s.pages:
		s.interruptSync(hosts)
	}
}

// pass runs steps for the duration d.
func (s *search) pass(d time.Duration, busy bool) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		s.step(busy)
	}
}

// awaitReady starts the nodes that are down, and reports whether all become ready in time.
func (s *search) awaitReady() bool {
	const timeout = 3 * time.Minute
	for deadline := time.Now().Add(timeout); ; s.step(false) {
		s.startAll()
		err := s.readyErr()
		if err == nil {
			return true
		}
		if time.Now().After(deadline) {
			longtest.Livenessf(s.t, "the cluster is not ready %v after the faults: %v", timeout, err)
			return false
		}
	}
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// oneIn returns true with the probability 1/n.
func (c *cluster) oneIn(n int) bool { return c.rand.IntN(n) == 0 }

// seconds returns a random whole number of seconds from low to high.
func (c *cluster) seconds(low, high int) time.Duration {
	return time.Duration(low+c.rand.IntN(high-low+1)) * time.Second
}
