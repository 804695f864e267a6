package eventualsearch

import (
	"context"
	"errors"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

const (
	racesPerRound = 12
	// exchangeTimeout is the time after which a member decides a create from the records that it has.
	exchangeTimeout = time.Second
)

// contender is one of the concurrent creates of a race.
type contender struct {
	node  *node
	owner *client       // of an ephemeral znode
	delay time.Duration // from the start of the race
	op    tiers.Op
	state state

	// These are the results.
	write    write
	path     string
	err      error
	took     time.Duration
	siblings []string // the listing that follows a sequential create
}

// raceCreates lets clients at different nodes create the same znodes concurrently, while all members
// reach each other. Each znode must have one winner, and the next check requires its data. It must
// follow a check.
func (s *search) raceCreates() {
	if !s.awaitSyncs() {
		longtest.Livenessf(s.t, "the members do not all sync with each other in a healthy cluster")
		return
	}
	for range racesPerRound {
		s.driveClients(false)
		mode := pick(s.rand, tiers.Persistent, tiers.PersistentSequential)
		if len(s.clients) > 0 && s.oneIn(2) {
			mode = tiers.Ephemeral
		}
		contenders := s.newContenders(mode)
		s.race(contenders)

		// A member that has missed an exchange is not awaited until it has synced again.
		late := slices.ContainsFunc(contenders, func(c *contender) bool {
			return c.took >= exchangeTimeout || c.err != nil && !errors.Is(c.err, tiers.ErrNodeExists)
		})
		if mode.IsSequential() {
			s.judgeSequential(contenders, late)
		} else {
			s.judgeWinners(contenders, late)
		}
		if late {
			return
		}
	}
}

// awaitSyncs reports whether every member soon sees all others alive, and has synced with them since
// the call.
func (s *search) awaitSyncs() bool {
	const timeout = 2 * time.Minute
	for began := time.Now(); time.Since(began) < timeout; {
		s.step(false)
		members := s.members()
		lags := func(n *node) bool {
			v, err := read(n, root, tiers.WantStat)
			return err != nil || v.Staleness >= time.Since(began) ||
				slices.ContainsFunc(members, func(m *node) bool { return !n.seesAlive(m) })
		}
		if !slices.ContainsFunc(members, lags) {
			return true
		}
	}
	return false
}

// seesAlive reports whether gossip at the running member n lists other as alive.
func (n *node) seesAlive(other *node) bool {
	if tier := n.process.standalone; tier != nil {
		return slices.ContainsFunc(tier.Members(), func(m eventual.Member) bool {
			return m.Name == other.name && m.State == eventual.Alive
		})
	}
	// The members of a fleet have other names than their instances.
	return slices.ContainsFunc(n.process.node.Status().Members, func(m coord.Member) bool {
		return m.Address == other.address() && m.State == "alive"
	})
}

// newContenders returns creates of one new path: one for each connected client if the mode is
// ephemeral, and otherwise one for each running node.
func (s *search) newContenders(mode tiers.CreateMode) (contenders []*contender) {
	if mode.IsEphemeral() {
		for _, c := range s.clients {
			if c.connected() {
				contenders = append(contenders, &contender{node: c.node, owner: c})
			}
		}
	} else {
		for _, n := range s.nodes {
			if n.process != nil {
				contenders = append(contenders, &contender{node: n})
			}
		}
	}

	name := s.newPath("race")
	if mode.IsSequential() {
		name = pick(s.rand, s.queues...).path + "/item-"
	}
	spread := pick(s.rand, 1, 500*time.Microsecond, 3*time.Millisecond)
	for _, c := range contenders {
		c.delay = time.Duration(s.rand.Int64N(int64(spread)))
		c.state = state{data: s.contents.next()}
		c.op = tiers.Op{
			Kind: tiers.OpCreate, Path: name, Mode: mode, ACL: tiers.OpenACL,
			Data: s.contents.encodeData(c.state.data),
		}
	}
	return contenders
}

// race runs the contenders, and stores their results.
func (s *search) race(contenders []*contender) {
	var running sync.WaitGroup
	for _, c := range contenders {
		running.Go(func() {
			<-time.After(c.delay)
			c.write, c.path, c.err = s.submitTxn(c.node, c.owner, exclusively(c.op))
			c.write.state = c.state
			c.took = time.Since(c.write.at)
			if c.err == nil && c.op.Mode.IsSequential() {
				var v tiers.View
				v, c.err = read(c.node, path.Dir(c.path), tiers.WantChildren)
				c.siblings = v.Children
			}
		})
	}
	s.wait(running.Wait)
}

// exclusively returns a transaction with the create op, whose caller relies on being the only winner.
func exclusively(op tiers.Op) tiers.Txn {
	return tiers.Txn{Ops: []tiers.Op{op}, Exclusive: true}
}

// judgeWinners checks that exactly one contender has succeeded, and records its znode. If the race
// was late, any contender's znode may remain.
func (s *search) judgeWinners(contenders []*contender, late bool) {
	if len(contenders) == 0 {
		return
	}
	var winners []*node
	for _, c := range contenders {
		if c.err == nil {
			winners = append(winners, c.node)
		}
		if c.err != nil && !late {
			continue
		}
		k := s.addKey(c.op.Path, c.op.Mode)
		k.owner = c.owner
		k.frozen = true
		c.write.uncertain = late
		s.record(k, c.write)
	}
	if late {
		return
	}

	if len(winners) != 1 {
		s.t.Errorf("%s: %d concurrent creates of %s succeeded at %v, want one",
			notOneWinner, len(contenders), contenders[0].op.Path, winners)
	}
	s.checked.Add(races, 1)
}

// judgeSequential checks that each contender has listed all those with earlier names, unless the
// race was late. It records their znodes.
func (s *search) judgeSequential(contenders []*contender, late bool) {
	for _, c := range contenders {
		if c.write.uncertain || c.path == "" || c.write.replica == nil && late {
			s.unknownNames[path.Dir(c.op.Path)] = true // an agent may have repeated the create
			continue
		}
		k := s.addKey(c.path, tiers.Persistent)
		k.frozen = true
		s.record(k, c.write)
	}
	if late {
		return
	}

	for _, c := range contenders {
		for _, earlier := range contenders {
			if earlier.path < c.path && !slices.Contains(c.siblings, path.Base(earlier.path)) {
				s.t.Errorf("%s: %s created %s, and then did not list %s of %s",
					earlierNameMissing, c.node, c.path, earlier.path, earlier.node)
			}
		}
	}
	s.checked.Add(races, 1)
}

// These start the reports of a race's violations.
const (
	notOneWinner       = "a create did not have one winner"
	earlierNameMissing = "a listing lacks an earlier sequential name"
)

// createUncontested creates a new znode at the member n, like a contender. That must succeed in
// time whatever the faults, and makes n skip the members that miss the exchange.
func (s *search) createUncontested(n *node) {
	if !n.isMember() {
		return
	}
	k := s.addKey(s.newPath("uncontested"), tiers.Persistent)
	result := state{data: s.contents.next()}
	w, _, err := s.submitTxn(n, nil, exclusively(tiers.Op{
		Kind: tiers.OpCreate, Path: k.path, ACL: tiers.OpenACL, Data: s.contents.encodeData(result.data),
	}))
	switch {
	case errors.Is(err, tiers.ErrNodeExists):
		s.t.Errorf("the only create of %s at %s = %v, want nil", k.path, n, err)
	case errors.Is(err, context.DeadlineExceeded):
		longtest.Livenessf(s.t, "the create of %s at %s took over %v", k.path, n, requestTimeout)
	}
	if err == nil || w.uncertain {
		w.state = result
		s.record(k, w)
	}
}
