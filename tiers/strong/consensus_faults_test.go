package strong

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// maxFaultsPerRule limits how often a rule fires in one round. Rules can trigger each other
// endlessly, for example if each vote starts a campaign.
const maxFaultsPerRule = 24

// faultInjector applies random rules to the steps of a cluster. It is safe for concurrent use.
type faultInjector struct {
	seed    uint64
	cluster *faultCluster
	tracef  func(format string, args ...any)
	write   func(member string) // starts a client write
	work    sync.WaitGroup      // the goroutines that start and heal faults

	mu       sync.Mutex // guards the following fields
	round    int
	ctx      context.Context // canceled when the round ends; nil between rounds
	rules    []faultRule
	fired    []int                // by rule
	counts   map[string]int       // the number of random sources per label in this round
	stalls   map[string]stall     // by receiver
	lags     map[string]time.Time // the end of eventLag, by receiver
	changing map[string]bool      // the members that are running a membership change
}

// stall delays the messages to a member. Like TCP's retransmission timers, it releases each
// connection at a different time, so that messages overtake each other.
type stall struct {
	until  time.Time
	spread time.Duration // the longest additional delay
}

// stallDelay returns how long the message s is stalled.
func (f *faultInjector) stallDelay(s consensusStep) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	lag := time.Until(f.lags[s.peer])
	if lag > 0 && !s.second && (s.kind == sendAppend || s.kind == sendSnapshot) {
		return lag
	}
	stall, ok := f.stalls[s.peer]
	if !ok || !time.Now().Before(stall.until) {
		return 0
	}
	r := f.newRand(fmt.Sprint(f.round, stall.spread, s.member, s.kind, s.second))
	return time.Until(stall.until) + time.Duration(r.Int64N(int64(stall.spread)))
}

// newRand returns a random source that depends only on the seed and the label. With one shared
// source, any change in the order of goroutines would change all later faults.
func (f *faultInjector) newRand(label string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(label))
	return rand.New(rand.NewPCG(f.seed*0x9e3779b97f4a7c15, h.Sum64()))
}

// beginRound activates rules until ctx is canceled.
func (f *faultInjector) beginRound(ctx context.Context, rules []faultRule) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.round++
	f.ctx, f.rules, f.fired = ctx, rules, make([]int, len(rules))
	f.counts, f.changing = make(map[string]int), make(map[string]bool)
	f.stalls, f.lags = make(map[string]stall), make(map[string]time.Time)
}

// endRound waits until all members are starting and all partitions have healed. The context of
// the round must be canceled.
func (f *faultInjector) endRound() {
	f.mu.Lock()
	f.ctx, f.rules = nil, nil
	clear(f.stalls)
	clear(f.lags)
	f.mu.Unlock()
	f.work.Wait()
}

// match returns the first rule that fires at s, and the random source for its parameters. If there
// is such a rule, the caller must call f.work.Done.
func (f *faultInjector) match(s consensusStep) (context.Context, faultRule, *rand.Rand) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, rule := range f.rules {
		if !rule.matches(s) || f.fired[i] == maxFaultsPerRule {
			continue
		}
		label := fmt.Sprint(f.round, i, s.member, s.peer)
		f.counts[label]++
		if r := f.newRand(fmt.Sprint(label, "/", f.counts[label])); r.Float64() < rule.rate {
			f.fired[i]++
			f.work.Add(1)
			return f.ctx, rule, r
		}
	}
	return nil, faultRule{}, nil
}

// inject applies the rules to a step, on the goroutine that executes the step.
func (f *faultInjector) inject(s consensusStep) (fault simdisk.Injection) {
	fault.Delay = f.stallDelay(s)
	ctx, rule, r := f.match(s)
	if r == nil {
		return fault
	}
	defer f.work.Done()
	duration := logUniform(r, rule.duration/8, rule.duration)
	switch {
	case rule.effect == effectDelay:
		fault.Delay += duration
		f.tracef("FAULT delay of %v at %v", duration, s)
	case rule.effect == effectError && s.peer == "":
		fault.Err = fmt.Errorf("injected fault: %w", syscall.EIO)
		f.tracef("FAULT EIO at %v", s)
	case rule.effect == effectError:
		f.tracef("FAULT connection reset at %v", s)
		f.cluster.net.Reset(f.cluster.Host(s.member), f.cluster.Host(s.peer))
	case rule.effect == effectCrash:
		f.crashAt(ctx, r, s, duration)
	}
	if rule.event != eventNone {
		// The event starts immediately, during the delay or downtime, or soon after it.
		lag := time.Duration(float64(r.IntN(3)) * r.Float64() * float64(duration))
		f.work.Go(func() {
			if pause(ctx, lag) {
				f.startEvent(ctx, r, rule.event, s.member)
			}
		})
	}
	return fault
}

// crashAt crashes a member at step s, or shortly afterwards while the write or message is in
// flight. A message crashes its sender or its receiver.
func (f *faultInjector) crashAt(
	ctx context.Context, r *rand.Rand, s consensusStep, downtime time.Duration,
) {
	kill := faults.Kill{Who: faults.Who(s.member), Tail: simdisk.Tail(r.IntN(3))}
	if s.peer != "" && r.IntN(2) == 0 {
		kill.Who = faults.Who(s.peer)
	}
	if r.IntN(3) > 0 {
		f.tracef("FAULT crash at %v", s)
		f.startFault(ctx, nil, kill, downtime)
		return
	}
	lag := logUniform(r, 50*time.Microsecond, 5*time.Millisecond)
	f.work.Go(func() {
		if pause(ctx, lag) {
			f.startFault(ctx, nil, kill, downtime)
		}
	})
}

// startFault injects a fault, and heals it after the duration or at the end of the round.
func (f *faultInjector) startFault(
	ctx context.Context, r *rand.Rand, fault faults.Fault, duration time.Duration,
) {
	heal, description := fault.Inject(f.cluster, r)
	f.tracef("FAULT %s for %v: %s", fault.Kind(), duration, description)
	if heal == nil {
		return
	}
	f.work.Go(func() {
		pause(ctx, duration)
		if ctx.Err() != nil {
			// Let a crashed process exit first, and give each member its own start time.
			pause(context.Background(), time.Millisecond+duration%time.Millisecond)
		}
		f.tracef("HEAL %s: %s", fault.Kind(), description)
		if err := heal(); err != nil {
			f.cluster.t.Errorf("heal %s: %v", fault.Kind(), err)
		}
	})
}

// startEvent starts a cluster event with random parameters. The event is more likely to affect the
// given member, unless that is empty.
func (f *faultInjector) startEvent(
	ctx context.Context, r *rand.Rand, event clusterEvent, likely string,
) {
	c := f.cluster
	member := c.members[r.IntN(len(c.members))].name
	target := faults.Who(member)
	if r.IntN(2) == 0 && likely != "" {
		target = faults.Who(likely)
	}
	duration := logUniform(r, 30*time.Millisecond, 3*time.Second)
	switch event {
	case eventCampaign:
		f.campaign(ctx, f.pickCandidate(r))
	case eventRivalCampaigns:
		for range 2 + r.IntN(2) {
			candidate, lag := f.pickCandidate(r), logUniform(r, 100*time.Microsecond, 50*ms)
			f.work.Go(func() {
				if pause(ctx, lag) {
					f.campaign(ctx, candidate)
				}
			})
		}
	case eventHandover:
		f.startFault(ctx, r, faults.Handover{}, 0)
	case eventPartition:
		shapes := []faults.Cut{
			faults.Isolate, faults.Symmetric, faults.Bridge, faults.OneWay, faults.Deaf,
		}
		f.startFault(ctx, r, faults.Partition{
			Shape: shapes[r.IntN(len(shapes))], Who: target, Link: r.IntN(2) == 0,
		}, duration)
	case eventStall:
		s := stall{time.Now().Add(duration / 3), logUniform(r, 30*ms, 600*ms)}
		f.tracef("FAULT stall of the messages to %s for %v and up to %v more",
			target, duration/3, s.spread)
		f.mu.Lock()
		f.stalls[string(target)] = s
		f.mu.Unlock()
	case eventLag:
		duration = logUniform(r, 300*ms, 2*time.Second)
		f.tracef("FAULT stall of the entries for %s for %v", target, duration)
		f.mu.Lock()
		f.lags[string(target)] = time.Now().Add(duration)
		f.mu.Unlock()
	case eventHeal:
		f.tracef("HEAL all partitions")
		c.net.Heal()
	case eventCrash:
		f.startFault(ctx, r, faults.Kill{
			Who: target, Tail: simdisk.Tail(r.IntN(3)), All: r.IntN(8) == 0,
		}, duration)
	case eventStop:
		f.startFault(ctx, r, faults.Stop{Who: target}, duration)
	case eventMembership:
		f.changeMembership(ctx, member, r.IntN(3) == 0)
	case eventWrite:
		f.write(string(target))
	}
}

// pickCandidate returns a random member. It prefers the one with the shortest log, which the voters
// must reject.
func (f *faultInjector) pickCandidate(r *rand.Rand) string {
	members := slices.Clone(f.cluster.members)
	r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	if r.IntN(3) > 0 {
		return members[0].name
	}
	lastIndex := func(m *faultMember) uint64 {
		if tier := m.currentTier(); tier != nil {
			return tier.raft.LastIndex()
		}
		return math.MaxUint64
	}
	return slices.MinFunc(members, func(a, b *faultMember) int {
		return cmp.Compare(lastIndex(a), lastIndex(b))
	}).name
}

// campaign sends a member the request with which another member's pre-vote starts an election.
// Such a request can be delayed arbitrarily, so it must be safe at any time.
func (f *faultInjector) campaign(ctx context.Context, member string) {
	tier := f.cluster.member(member).currentTier()
	if tier == nil {
		return
	}
	f.tracef("FAULT campaign of %s", member)
	request := binary.BigEndian.AppendUint64(nil, tier.raft.CurrentTerm())
	f.work.Go(func() { tier.elections.handleCampaign(ctx, request) })
}

// changeMembership makes one attempt to demote or remove a voter, or to promote any other member.
// Like coord, it runs one change at a time on each leader, and keeps a reachable quorum.
func (f *faultInjector) changeMembership(ctx context.Context, member string, remove bool) {
	c := f.cluster
	leader := c.Leader()
	if leader == "" {
		return
	}
	tier := c.member(leader).currentTier()
	f.mu.Lock()
	defer f.mu.Unlock()
	changing := f.changing
	if tier == nil || changing[leader] {
		return
	}
	changing[leader] = true
	c.starts.Go(func() {
		isVoter := false
		for _, s := range tier.Servers() {
			isVoter = isVoter || s.Name == member && s.Voter
		}
		switch {
		case !isVoter:
			f.tracef("FAULT promotion of %s by %s", member, leader)
			c.vote(member, true)
		case !remove || member == leader:
			f.tracef("FAULT demotion of %s by %s", member, leader)
			c.vote(member, false)
		default:
			f.tracef("FAULT removal of %s by %s", member, leader)
			c.pendingChanges.Add(1)
			if reachable, voters := tier.Without(ctx, member); 2*reachable > voters {
				tier.Remove(member) // the faults may make it fail
			}
			c.pendingChanges.Add(-1)
		}
		f.mu.Lock()
		delete(changing, leader)
		f.mu.Unlock()
	})
}
