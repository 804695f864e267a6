package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// Each schedule moves a directory to the replicated tree, to the eventual tier and back again,
// and interrupts every move with a fault. Clients use all members, an agent and a relay.
func TestMovesInBothDirectionsSurviveFaultSchedules(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for seed := range uint64(longtest.Pick(6, 200)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { runMoveSchedule(t, seed) })
		})
	}
}

// moveSchedule is the state of one schedule.
type moveSchedule struct {
	t      *testing.T
	c      *testCluster
	random *rand.Rand
	agents []tiers.Tier

	mu      sync.Mutex
	writes  map[string]movedWrite // the last write to each path, if acknowledged; guarded by mu
	crashed map[tiers.Tier]bool   // the tiers of killed members; guarded by mu
	crashes []time.Time
}

// movedWrite is an acknowledged write.
type movedWrite struct {
	op tiers.Op
	at time.Time
}

func runMoveSchedule(t *testing.T, seed uint64) {
	c := newTestCluster(t, seed, 3, nil)
	defer c.close()
	c.net.SetDelay(time.Millisecond, 3*time.Millisecond)
	n := c.members[0].current()
	awaitSettings(t, n)
	changeRoutes(t, n, moveX)
	relay := c.openAgent("10.0.1.1", "", c.addresses()...)
	leaf := c.openAgent("10.0.1.2", "", relay.Addr().String())
	s := &moveSchedule{t: t, c: c, random: rand.New(rand.NewPCG(seed, 0)),
		agents: []tiers.Tier{relay.Tier(), leaf.Tier()}, writes: make(map[string]movedWrite),
		crashed: make(map[tiers.Tier]bool)}
	do(t, n.Tier(), 0, create("/x/api", tiers.Persistent))
	do(t, n.Tier(), 0, create("/x/api/log", tiers.Persistent))
	do(t, n.Tier(), 0, tiers.Op{Kind: tiers.OpCreate, Path: "/x/api/log/secret", ACL: movedACL})
	<-time.After(time.Second)
	keeper := registerAt(t, leaf, "/x/api/keeper", 40*time.Second)
	<-time.After(time.Second)
	defer followKeeper(t, relay)()
	watchers := []*moveWatcher{
		watchMove(t, relay.Tier(), "/x", tiers.ScopeRecursive),
		watchMove(t, leaf.Tier(), "/x/api/keeper", tiers.ScopePersistent),
	}

	prefix := []string{"/x", "/x/api"}[seed%2]
	for round, tier := range []string{TierStrong, TierEventual, TierReadonly} {
		change := moveTo(prefix, tier)
		if tier == TierEventual && seed%4 == 1 {
			change = RouteChange{Remove: []string{prefix}, Move: true}
		}
		closer := registerAt(t, relay, "/x/api/closer", 10*time.Second)
		oneShot := watchMove(t, relay.Tier(), "/x/api/keeper", tiers.ScopeData)
		stop := s.startLoad(round)
		s.interrupt(change, closer)
		s.complete(change, tier)
		stop()
		for i, tier := range s.clients() {
			s.eventually(func() error { return s.verify(tier, keeper.ID()) })
			if t.Failed() {
				t.Fatalf("round %d failed at client %d", round, i)
			}
		}
		s.verifyWatches(watchers)
		if e := oneShot.matching(""); !slices.Equal(e, []string{"NodeDataChanged /x/api/keeper"}) {
			t.Errorf("events of a one-shot watch = %v, want one change", e)
		}
	}
}

// clients returns the tiers of the agents and of the running members.
func (s *moveSchedule) clients() []tiers.Tier {
	all := slices.Clone(s.agents)
	for _, m := range s.c.members {
		if n := m.current(); n != nil {
			all = append(all, n.Tier())
		}
	}
	return all
}

func (s *moveSchedule) eventually(check func() error) {
	s.t.Helper()
	for began := time.Now(); !s.t.Failed(); <-time.After(200 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > time.Minute {
			s.t.Error(err)
		}
	}
}

// startLoad creates, changes and deletes znodes through every client until stop is called.
func (s *moveSchedule) startLoad(round int) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var work sync.WaitGroup
	for i, tier := range s.clients() {
		work.Go(func() {
			for n, pause := 0, 2*time.Millisecond; ctx.Err() == nil; n++ {
				path := fmt.Sprintf("/x/api/log/%d-%d-%d", round, i, n)
				for _, op := range []tiers.Op{
					create(path, tiers.Persistent),
					{Kind: tiers.OpSetData, Path: path, Data: []byte(path), Version: tiers.AnyVersion},
					{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion},
				}[:1+n%3] {
					<-time.After(pause)
					pause += pause / 8
					if !s.write(ctx, tier, op) {
						break
					}
				}
				if isMissing(s.t, tier, "/x/api/keeper") {
					s.t.Errorf("round %d: client %d does not see the live registration", round, i)
				}
			}
		})
	}
	return func() {
		cancel()
		work.Wait()
	}
}

// write executes and records op, and reports whether it was acknowledged.
func (s *moveSchedule) write(ctx context.Context, tier tiers.Tier, op tiers.Op) bool {
	_, err := tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{op}})
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.crashed[tier]: // an embedded client crashes with its member
		delete(s.writes, op.Path)
		return false
	case err == nil:
		s.writes[op.Path] = movedWrite{op, time.Now()}
	case errors.Is(err, tiers.ErrUnknownOutcome), !errors.Is(err, tiers.ErrUnavailable):
		delete(s.writes, op.Path)
	}
	return err == nil
}

// interrupt starts a move, injects a fault at a random point, closes a session, and repairs the
// cluster.
func (s *moveSchedule) interrupt(change RouteChange, closer *Session) {
	c, ctx := s.c, s.t.Context()
	leader, others := leaderOf(s.t,
		[]*Node{c.members[0].current(), c.members[1].current(), c.members[2].current()})
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { _, _ = leader.ChangeRoutes(ctx, change) }) // the fault may abort it
	<-time.After(time.Duration(s.random.IntN(120_000)) * time.Microsecond)
	work.Go(func() { _ = closer.Close(ctx) }) // if the close is lost, the session expires
	victim := []*Node{leader, others[0]}[s.random.IntN(2)].Name()
	fault := []string{"crash", "outage", "partition", "handover"}[s.random.IntN(4)]
	settings := leader.member().agreement.Current()
	s.t.Logf("%s: moving %v, paused %v", fault, settings.Move != nil, len(settings.Closed) > 0)
	var down []string
	switch fault {
	case "crash":
		down = []string{victim}
	case "outage":
		down = c.Members()
	case "partition":
		for _, name := range c.Members() {
			if name != victim {
				c.net.Cut(c.Host(victim), c.Host(name))
				c.net.Cut(c.Host(name), c.Host(victim))
			}
		}
	default:
		c.Handover(leader.Name())
	}
	for _, name := range down {
		s.mu.Lock()
		s.crashes, s.crashed[c.member(name).current().Tier()] = append(s.crashes, time.Now()), true
		s.mu.Unlock()
		c.Kill(name, 0)
	}
	<-time.After(time.Duration(1+s.random.IntN(12)) * time.Second / time.Duration(max(1, len(down))))
	c.net.Heal()
	for _, name := range down {
		if err := c.Start(name); err != nil {
			s.t.Error(err)
		}
	}
	c.starts.Wait()
}

// complete waits until all members have finished the move, and repeats it if it was aborted.
func (s *moveSchedule) complete(change RouteChange, tier string) {
	for _, m := range s.c.members {
		s.eventually(func() error {
			n := m.current()
			err := tiers.Sync(s.t.Context(), n.member().strong, "/")
			switch {
			case err != nil:
			case n.member().agreement.Current().Move != nil:
				err = fmt.Errorf("%s has not finished the move", n.Name())
			case n.Tier().Contract("/x/api").Tier != tier:
				_, err = n.ChangeRoutes(s.t.Context(), change)
			}
			return err
		})
	}
}

func (s *moveSchedule) verify(tier tiers.Tier, keeper tiers.SessionID) error {
	v, err := readMoved(s.t, tier, "/x/api/closer", tiers.WantStat)
	if !errors.Is(err, tiers.ErrNoNode) {
		return errors.Join(fmt.Errorf("znode of a closed session = %+v, want none", v), err)
	}
	v, err = readMoved(s.t, tier, "/x/api/keeper", tiers.WantStat)
	if owner := v.Stat.EphemeralOwner; owner != keeper {
		return errors.Join(fmt.Errorf("owner of the registration = %v, want %v", owner, keeper), err)
	}
	_, err = tier.Read(s.t.Context(), tiers.Query{Path: "/x/api/log/secret", Want: tiers.WantData})
	if !errors.Is(err, tiers.ErrNoAuth) {
		return errors.Join(errors.New("reading the protected znode did not return ErrNoAuth"), err)
	}
	for path, w := range s.writes {
		v, err := readMoved(s.t, tier, path, tiers.WantData)
		kept := err == nil && string(v.Data) == string(w.op.Data)
		if w.op.Kind == tiers.OpDelete {
			kept = errors.Is(err, tiers.ErrNoNode)
		}
		if !kept {
			return errors.Join(fmt.Errorf("lost the %v of %s at %v, with crashes at %v: data = %q",
				w.op.Kind, path, w.at, s.crashes, v.Data), err)
		}
	}
	return nil
}

// verifyWatches checks that each watcher still receives events, and has seen no false deletion.
func (s *moveSchedule) verifyWatches(watchers []*moveWatcher) {
	const changed = "NodeDataChanged /x/api/keeper"
	<-time.After(time.Second)
	for i, w := range watchers {
		if e := slices.DeleteFunc(w.matching("NodeDeleted"), func(e string) bool {
			return strings.HasSuffix(e, "closer") || strings.Contains(e, "/log/")
		}); len(e) > 0 {
			s.t.Errorf("watcher %d got false deletions: %v", i, e)
		}
		seen := len(w.matching(changed))
		do(s.t, s.c.members[i].current().Tier(), 0,
			tiers.Op{Kind: tiers.OpSetData, Path: "/x/api/keeper", Version: tiers.AnyVersion})
		s.eventually(func() error {
			if len(w.matching(changed)) == seen {
				return fmt.Errorf("watcher %d missed a change after the move", i)
			}
			return nil
		})
	}
}
