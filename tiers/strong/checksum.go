package strong

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
)

// These durations are in units of Config.Heartbeat.
const (
	checksumInterval     = 5  // between comparisons while the log advances; also their timeout
	idleChecksumInterval = 50 // between comparisons of an unchanged log index
	// eagerChecksumRounds is how long after a start or a snapshot install a member compares at
	// every heartbeat, unless a majority confirms its checksum earlier.
	eagerChecksumRounds = 50
)

// ChecksumStatus is the result of a member's continuous comparison of its replica with those of the
// other members. Its State is one of:
//
//   - "ok": the checksum matched a majority of the voters at the log index Index.
//   - "unverified": no majority has been compared since the member started.
//   - "conflict": the member differs from a voter, and no checksum has a majority.
//   - "diverged": the member differed from a majority, and is quarantined.
//
// Differing names the other members whose checksum differs, and Quarantined those that are
// quarantined.
type ChecksumStatus = divergence.Status

// checksums continuously compares this member's checksum with those of the other members at the
// same log index (ADR 54). Each member decides only about itself. A member that cannot be compared,
// because it is down, lags or runs another checksum version, counts neither for nor against it.
type checksums struct {
	*engine
	tree       *tree.Tree
	applied    *watermark
	quarantine *quarantine
	eager      atomic.Int32 // remaining rounds; see eagerChecksumRounds
	fresh      *freshness
	wake       notify.Signal // set when the member first catches up
	// checked is closed by markChecked once the member has caught up after its start, and a
	// majority has confirmed its checksum or a whole round of comparisons has ended.
	checked     chan struct{}
	markChecked func()
	record      conflictRecord // used only by run, once Raft has started

	mu    sync.Mutex
	state string // guarded by mu, like the following fields
	index uint64 // log index of the comparison that determined state
	// differing and quarantined hold the last known condition of the other members, which is
	// retained while they cannot be compared.
	differing, quarantined map[string]bool
}

func newChecksums(
	e *engine, t *tree.Tree, applied *watermark, fresh *freshness, q *quarantine,
) *checksums {
	checked := make(chan struct{})
	c := &checksums{
		fresh: fresh, wake: notify.NewSignal(),
		checked: checked, markChecked: sync.OnceFunc(func() { close(checked) }),
		engine: e, tree: t, applied: applied, quarantine: q, state: divergence.Unverified,
		differing: make(map[string]bool), quarantined: make(map[string]bool),
	}
	c.compareSoon()
	return c
}

// checksumRequest is the request of methodChecksum.
type checksumRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Version  int      // tree.ChecksumVersion
	// Cluster is a hash of the cluster's secret. Recovery replaces the secret but reuses log
	// indexes, so checksums from before and after a recovery are not comparable.
	Cluster uint64
	Index   uint64
}

func clusterOf(t *tree.Tree) uint64 { return xxhash.Sum64(t.Key()) }

// checksumReply is the response of methodChecksum.
type checksumReply struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Known       bool     // Sum is the checksum at the requested index
	Sum         uint64
	VoterSet    uint64 // voterSetHash of the member's latest configuration
	Quarantined bool
}

// compareSoon makes the next comparisons happen at every heartbeat.
func (c *checksums) compareSoon() { c.eager.Store(eagerChecksumRounds) }

// handle returns this member's checksum at the requested index, after waiting briefly to apply it.
func (c *checksums) handle(ctx context.Context, body []byte) ([]byte, error) {
	var q checksumRequest
	if err := wire.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("received a malformed checksum request: %w", err)
	}
	r := checksumReply{
		VoterSet: voterSetHash(votersOf(c.configuration())), Quarantined: c.diverged() != nil,
	}
	ctx, cancel := context.WithTimeout(ctx, c.extended(2*c.cfg.Heartbeat))
	defer cancel()
	if q.Version == tree.ChecksumVersion && q.Cluster == clusterOf(c.tree) &&
		poll(ctx, func() bool { return c.applied.load() >= q.Index }) == nil {
		r.Sum, r.Known = c.tree.ChecksumAt(q.Index)
	}
	return wire.Marshal(&r)
}

// run compares checksums until ctx is canceled or this member is quarantined.
func (c *checksums) run(ctx context.Context) {
	tick := align.NewTicker(c.cfg.Heartbeat)
	defer tick.Stop()
	defer c.markChecked()
	var compared uint64 // index of the last round
	for waited := 0; c.diverged() == nil; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			waited++
		case <-c.wake:
			waited = idleChecksumInterval
		}
		_, caughtUp := c.fresh.age()
		switch index := c.applied.load(); {
		case index == 0:
		case c.eager.Load() > 0, waited >= idleChecksumInterval,
			waited >= checksumInterval && (index != compared || c.inConflict()):
			waited, compared = 0, index
			if caughtUp {
				c.compare(ctx, index, true)
				c.markChecked()
			} else {
				c.compareUntilCaughtUp(ctx, index)
			}
			c.saveConflict()
		}
	}
}

// compareUntilCaughtUp runs a round while the member is starting. It abandons the round when the
// member has caught up, so that an unresponsive member does not delay the one that readiness
// awaits.
func (c *checksums) compareUntilCaughtUp(ctx context.Context, index uint64) {
	ctx, cancel := context.WithCancel(ctx)
	var round sync.WaitGroup
	defer round.Wait()
	defer cancel()
	round.Go(func() {
		defer cancel()
		c.compare(ctx, index, false)
	})
	select {
	case <-ctx.Done():
	case <-c.wake:
		c.wake.Set() // for run
	}
}

// compare runs one round of comparisons at a log index that this member has applied. caughtUp
// reports whether the member had caught up with the leader by that index.
func (c *checksums) compare(ctx context.Context, index uint64, caughtUp bool) {
	eager := c.eager.Swap(0)
	if own, ok := c.tree.ChecksumAt(index); ok {
		servers, voters := serversOf(c.configuration()), votersOf(c.configuration())
		agreeing := boolInt(slices.Contains(voters, c.cfg.Name))
		replies := c.collect(ctx, index, servers, func(s Server, r checksumReply) {
			// Do not let an unresponsive member delay the start.
			agreeing += boolInt(s.Voter && r.Known && r.Sum == own)
			if caughtUp && agreeing > len(voters)/2 {
				c.markChecked()
			}
		})
		switch c.evaluate(index, own, servers, replies) {
		case divergence.OK:
			return
		case divergence.Diverged:
			c.quarantine.begin(index)
		}
	}
	c.eager.CompareAndSwap(0, max(0, eager-1))
}

// inConflict reports whether this member differs from a voter, and no checksum has a majority.
func (c *checksums) inConflict() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state == divergence.Conflict
}

// collect requests the other members' checksums, and returns the responses by member name. A voter
// calls all members, so that its status covers them. A non-voter calls only the voters. Each
// response is also passed to a callback, which is never called concurrently.
func (c *checksums) collect(
	ctx context.Context, index uint64, servers []Server, each func(Server, checksumReply),
) map[string]checksumReply {
	body, err := wire.Marshal(&checksumRequest{
		Version: tree.ChecksumVersion, Cluster: clusterOf(c.tree), Index: index,
	})
	if err != nil {
		c.log.Error("failed to encode a checksum request", "err", err)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checksumInterval*c.cfg.Heartbeat)
	defer cancel()
	_, voter := c.voters()
	replies := make(map[string]checksumReply)
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, s := range servers {
		if s.Name == c.cfg.Name || !voter && !s.Voter {
			continue
		}
		calls.Go(func() {
			var r checksumReply
			b, err := c.peers.Get(s.Name).Call(ctx, methodChecksum, body)
			if errors.Join(err, wire.Unmarshal(b, &r)) == nil {
				mu.Lock()
				defer mu.Unlock()
				replies[s.Name] = r
				each(s, r)
			}
		})
	}
	calls.Wait()
	return replies
}

// evaluate updates the status from one round's responses, and returns the result of that round.
func (c *checksums) evaluate(
	index, own uint64, servers []Server, replies map[string]checksumReply,
) (state string) {
	var voters []string
	listed := make(map[string]bool)
	for _, s := range servers {
		listed[s.Name] = true
		if s.Voter {
			voters = append(voters, s.Name)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, r := range replies {
		c.quarantined[name] = r.Quarantined
		if r.Known || r.Quarantined {
			c.differing[name] = !r.Quarantined && r.Sum != own
		}
	}
	for _, m := range []map[string]bool{c.differing, c.quarantined} {
		maps.DeleteFunc(m, func(name string, is bool) bool { return !is || !listed[name] })
	}

	// A voter counts only if it has the same set of voters, because a member that replays the log
	// passes through old configurations, whose majority means nothing now.
	counts, voterSet := make(map[uint64]int), voterSetHash(voters)
	for _, name := range voters {
		if r := replies[name]; r.Known && !r.Quarantined && r.VoterSet == voterSet {
			counts[r.Sum]++
		} else if name == c.cfg.Name {
			counts[own]++
		}
	}
	switch sum, found := majorityOf(counts, len(voters)); {
	case found && sum == own:
		state = divergence.OK
	case found:
		return divergence.Diverged
	case slices.ContainsFunc(voters, func(name string) bool { return c.differing[name] }):
		state = divergence.Conflict
	case c.state == divergence.Conflict:
		state, index = divergence.Unverified, 0
	default:
		return divergence.Unverified // the last result stands
	}
	if state == divergence.Conflict && c.state != state {
		c.log.Error("this member's replica differs from that of another voter, and neither is "+
			`confirmed by a majority: run "strata verify"`,
			"index", index, "differing", slices.Sorted(maps.Keys(c.differing)))
	}
	c.state, c.index = state, index
	return state
}

// majorityOf returns the checksum that more than half of the voters have, given the number of
// voters for each checksum.
func majorityOf(counts map[uint64]int, voters int) (sum uint64, found bool) {
	for sum, n := range counts {
		if n > voters/2 {
			return sum, true
		}
	}
	return 0, false
}

func (c *checksums) status() ChecksumStatus {
	if c.diverged() != nil {
		return ChecksumStatus{State: divergence.Diverged, Index: c.quarantine.index.Load()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return ChecksumStatus{
		State: c.state, Index: c.index, Differing: slices.Sorted(maps.Keys(c.differing)),
		Quarantined: slices.Sorted(maps.Keys(c.quarantined)),
	}
}
