package routing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// testMove moves the directory dir between two tiers.
type testMove struct {
	dir, from, to string
	pausedSteps   int // the number of requests to each member while writes are paused
}

var (
	toEventual = testMove{"/app", TierStrong, TierEventual, 3}
	toStrong   = testMove{"/services/app", TierEventual, TierStrong, 5}

	// lostRecord is a version vector with a record that never reaches the leader.
	lostRecord = []vectorEntry{{Member: "follower", Incarnation: 1, Seq: 1}}
)

func (m testMove) znode() string { return m.dir + "/a" }

func (m testMove) change() Change {
	return Change{Set: []Route{{Prefix: m.dir, Tier: m.to}}, Move: true}
}

// run calls f in a subtest, with a leader that has the znodes to move.
func (m testMove) run(t *testing.T, name string, f func(t *testing.T, l *testLeader)) {
	t.Run(name, func(t *testing.T) {
		withLeader(t, func(t *testing.T, l *testLeader) {
			mustSucceed(t, l.create(l.table.Router, m.dir))
			mustSucceed(t, l.create(l.table.Router, m.znode()))
			f(t, l)
		})
	})
}

// pause commits the first step of the move, and returns those settings.
func (m testMove) pause(l *testLeader) *Settings {
	l.t.Helper()
	s, c := l.agreement.Current(), m.change()
	routes, err := c.apply(s.Routes)
	mustSucceed(l.t, err)
	s.Revision, s.Closed, s.Move = s.Revision+1, []string{m.dir}, newMove(s.Routes, routes)
	mustSucceed(l.t, l.Commit(&s))
	return &s
}

// expectFinished lets the leader clean up, and checks that only the tier named serving has the
// znodes and accepts writes.
func (m testMove) expectFinished(l *testLeader, serving, redundant string) {
	l.t.Helper()
	l.onMove = nil
	for range 2 { // to resume writes, and to purge the redundant copy
		if l.agreement.Current().Move != nil {
			mustSucceed(l.t, l.reconcile(l.t.Context()))
		}
	}
	if s := l.agreement.Current(); s.Move != nil || len(s.Closed) > 0 {
		l.t.Errorf("settings = %+v, want no move and no closed paths", s)
	}
	l.expectServed(m.znode(), serving)
	l.expectMissing(m.znode(), redundant)
	if err := l.create(l.table.Router, m.dir+"/next"); err != nil {
		l.t.Errorf("create after the move = %v, want nil", err)
	}
}

func forBothDirections(t *testing.T, f func(t *testing.T, l *testLeader, m testMove)) {
	for _, m := range []testMove{toEventual, toStrong} {
		m.run(t, "to "+m.to, func(t *testing.T, l *testLeader) { f(t, l, m) })
	}
}

// forEachPausedStep calls f once for each request that the follower receives while writes are
// paused. The function that f receives counts those requests, and is true from the selected one on.
func forEachPausedStep(
	t *testing.T, f func(t *testing.T, l *testLeader, m testMove, reached func() bool),
) {
	for _, m := range []testMove{toEventual, toStrong} {
		for step := range m.pausedSteps {
			m.run(t, fmt.Sprint("to ", m.to, ", step ", step), func(t *testing.T, l *testLeader) {
				calls := 0
				f(t, l, m, func() bool {
					if l.paused() {
						calls++
					}
					return calls > step
				})
			})
		}
	}
}

func TestMoveRejectsWritesAndServesReadsDuringCopy(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		steps := 0
		l.onMove = func(*moveRequest, *moveReply) error {
			if !l.paused() {
				return nil
			}
			steps++
			l.expectServed(m.znode(), m.from)
			if err := l.create(l.table.Router, m.dir+"/b"); !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("step %d: create in %s = %v, want ErrUnavailable", steps, m.dir, err)
			}
			if err := l.create(l.table.Router, fmt.Sprint(m.dir, steps)); err != nil {
				t.Errorf("step %d: create beside %s = %v, want nil", steps, m.dir, err)
			}
			return nil
		}
		mustSucceed(t, l.change(m.change()))
		if steps != m.pausedSteps {
			t.Errorf("the follower confirmed %d steps of the copy, want %d", steps, m.pausedSteps)
		}
		m.expectFinished(l, m.to, m.from)
	})
}

// A member can complete a write until it has confirmed the pause.
func TestMoveCopiesWritesThatPrecedeConfirmationOfPause(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		late, written := m.dir+"/late", false
		l.onMove = func(*moveRequest, *moveReply) error {
			if !l.paused() || written {
				return nil
			}
			written = true
			return l.create(l.tier(m.from), late)
		}
		mustSucceed(t, l.change(m.change()))
		l.expectServed(late, m.to)
	})
}

func TestMoveSwitchesOnlyAfterFollowerHasAwaitedCopy(t *testing.T) {
	toEventual.run(t, "to eventual", func(t *testing.T, l *testLeader) {
		var adoption moveRequest
		l.onMove = func(call *moveRequest, _ *moveReply) error {
			if l.paused() && call.Adopt {
				adoption = *call
			}
			return nil
		}
		mustSucceed(t, l.change(toEventual.change()))
		awaited := decodeVector(adoption.Await)
		for origin, seq := range l.table.importer.Known() {
			if !awaited.Covers(origin, seq) {
				t.Errorf("the follower awaited %v, want record %d of %v", awaited, seq, origin)
			}
		}
	})
}

func TestMoveResumesOldRoutesIfFollowerFails(t *testing.T) {
	forEachPausedStep(t, func(t *testing.T, l *testLeader, m testMove, reached func() bool) {
		l.onMove = func(*moveRequest, *moveReply) error {
			if reached() {
				return errors.New("the follower is down")
			}
			return nil
		}
		if err := l.change(m.change()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("move = %v, want ErrUnavailable", err)
		}
		if l.paused() {
			t.Error("writes are paused after the failure, want them resumed")
		}
		m.expectFinished(l, m.from, m.to)
	})
}

// Another leader has aborted the move, so clients may have written to the source since the copy.
func TestMoveDoesNotSwitchAfterLaterRevision(t *testing.T) {
	forEachPausedStep(t, func(t *testing.T, l *testLeader, m testMove, reached func() bool) {
		l.onMove = func(*moveRequest, *moveReply) error {
			if reached() && l.paused() {
				return l.reopen()
			}
			return nil
		}
		if err := l.change(m.change()); !errors.Is(err, errSuperseded) {
			t.Errorf("move = %v, want %v", err, errSuperseded)
		}
		m.expectFinished(l, m.from, m.to)
	})
}

func TestMoveDoesNotSwitchInLaterTerm(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		l.promoteFollower()
		l.onMove = func(call *moveRequest, _ *moveReply) error {
			if call.Adopt {
				l.startNewTerm()
			}
			return nil
		}
		if err := l.change(m.change()); !errors.Is(err, errSuperseded) {
			t.Errorf("move = %v, want %v", err, errSuperseded)
		}
		m.expectFinished(l, m.from, m.to)
	})
}

func TestMoveFailsUnlessMembersHaveSameRecords(t *testing.T) {
	for name, c := range map[string]struct {
		move  testMove
		reply func(*moveRequest, *moveReply)
	}{
		"missing write": {toStrong, func(call *moveRequest, x *moveReply) {
			if !call.Adopt {
				x.Known = lostRecord
			}
		}},
		"different checksum": {toStrong, func(_ *moveRequest, x *moveReply) { x.Checksum++ }},
		"missing takeover by a session": {toEventual, func(call *moveRequest, x *moveReply) {
			if call.Adopt {
				x.Known = lostRecord
			}
		}},
	} {
		c.move.run(t, name, func(t *testing.T, l *testLeader) {
			l.onMove = func(call *moveRequest, x *moveReply) error {
				c.reply(call, x)
				return nil
			}
			if err := l.change(c.move.change()); !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("move = %v, want ErrUnavailable", err)
			}
			c.move.expectFinished(l, c.move.from, c.move.to)
		})
	}
}

func TestMoveRefusesLockAcquiredAfterPlanning(t *testing.T) {
	toEventual.run(t, "to eventual", func(t *testing.T, l *testLeader) {
		l.onMove = func(call *moveRequest, _ *moveReply) error {
			if call.Preview != nil {
				return l.createLock(toEventual.dir)
			}
			return nil
		}
		if err := l.change(toEventual.change()); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("move = %v, want ErrBadArguments", err)
		}
		toEventual.expectFinished(l, TierStrong, TierEventual)
	})
}

func TestDryOrRefusedMoveCommitsNothing(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		before, dry := l.agreement.Current().Revision, m.change()
		dry.Dry = true
		mustSucceed(t, l.change(dry))
		l.onMove = func(_ *moveRequest, x *moveReply) error {
			x.Obstacle = "the disk is full"
			return nil
		}
		if err := l.change(m.change()); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("move with an obstacle at the follower = %v, want ErrBadArguments", err)
		}
		if got := l.agreement.Current().Revision; got != before {
			t.Errorf("revision = %d, want %d", got, before)
		}
	})
}

// The follower may still serve reads from the source until it has confirmed the switch.
func TestSourceIsPurgedOnlyAfterAllMembersHaveSwitched(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		l.onMove = func(*moveRequest, *moveReply) error {
			if s := l.agreement.Current(); s.switched() {
				return errors.New("the follower is down")
			}
			return nil
		}
		mustSucceed(t, l.change(m.change()))
		if _, err := l.read(l.tier(m.from), m.znode(), tiers.WantStat); err != nil {
			t.Errorf("read %s in the source = %v, want nil", m.znode(), err)
		}
		reverse := Change{Remove: []string{m.dir}, Hide: true}
		if err := l.change(reverse); !errors.Is(err, tiers.ErrReconfigInProgress) {
			t.Errorf("route change before the purge = %v, want ErrReconfigInProgress", err)
		}
		m.expectFinished(l, m.to, m.from)
	})
}

func TestInterruptedMoveBlocksRouteChangesUntilRolledBack(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		paused := m.pause(l)
		mustSucceed(t, l.copyZnodes(t.Context(), paused, new(MovePlan)))
		other := Change{Set: []Route{{Prefix: "/config", Tier: TierReadonly}}}
		if err := l.change(other); !errors.Is(err, tiers.ErrReconfigInProgress) {
			t.Errorf("route change = %v, want ErrReconfigInProgress", err)
		}
		if got := l.agreement.Current().Revision; got != paused.Revision {
			t.Errorf("revision = %d, want %d", got, paused.Revision)
		}
		m.expectFinished(l, m.from, m.to)
	})
}

// A previous leader that still executes an earlier step must not change either store.
func TestStoresIgnoreStepsOfOutdatedRevision(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		paused := m.pause(l)
		source, destination := l.stores(paused.Move)
		mustSucceed(t, l.reopen())
		znodes := []eventual.Imported{
			{Path: m.dir, ACL: tiers.OpenACL}, {Path: m.znode(), ACL: tiers.OpenACL},
		}
		if err := destination.write(t.Context(), paused, znodes); !errors.Is(err, errSuperseded) {
			t.Errorf("write = %v, want %v", err, errSuperseded)
		}
		l.expectMissing(m.znode(), m.to)
		confirm := func(context.Context, *moveRequest) ([]moveReply, error) {
			return []moveReply{{Live: source.count(paused.Move)}}, nil
		}
		if err := source.purge(t.Context(), paused, confirm); !errors.Is(err, errSuperseded) {
			t.Errorf("purge = %v, want %v", err, errSuperseded)
		}
		l.expectServed(m.znode(), m.from)
	})
}

// A member that confirmed a pause without persisting it would accept writes after a restart.
func TestMemberConfirmsOnlyCurrentAndPersistedRevision(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		s := m.pause(l)
		now := s.Revision
		for _, c := range []struct {
			name      string
			persisted uint64
			call      any
			want      error
		}{
			{"move", now, moveRequest{Revision: now}, nil},
			{"unsaved move", now - 1, moveRequest{Revision: now}, context.DeadlineExceeded},
			{"future move", now, moveRequest{Revision: now + 1}, context.DeadlineExceeded},
			{"outdated move", now, moveRequest{Revision: now - 1}, errSuperseded},
			{"missing record", now, moveRequest{Revision: now, Await: lostRecord},
				context.DeadlineExceeded},
			{"survey", now, surveyRequest{s.Routes, s.Routes, now}, nil},
			{"unsaved survey", now - 1, surveyRequest{s.Routes, s.Routes, now},
				context.DeadlineExceeded},
			{"future survey", now, surveyRequest{s.Routes, s.Routes, now + 1},
				context.DeadlineExceeded},
		} {
			handle := l.HandleMove
			if _, ok := c.call.(surveyRequest); ok {
				handle = l.HandleSurvey
			}
			body, err := json.Marshal(c.call)
			mustSucceed(t, err)
			l.agreement.SetPersisted(c.persisted)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := handle(ctx, nil, body); !errors.Is(err, c.want) {
				t.Errorf("%s: confirmation = %v, want %v", c.name, err, c.want)
			}
			cancel()
		}
	})
}

// The prefix of an eventual route always exists, and would otherwise be open.
func TestNewEventualPrefixGetsACLOfItsParent(t *testing.T) {
	for _, move := range []bool{false, true} {
		toEventual.run(t, fmt.Sprint("move ", move), func(t *testing.T, l *testLeader) {
			prefix := toEventual.dir + "/missing"
			mustSucceed(t,
				l.change(Change{Set: []Route{{Prefix: prefix, Tier: TierEventual}}, Move: move}))
			v, err := l.read(l.table.Router, prefix, tiers.WantACL)
			if err != nil || !slices.Equal(v.ACL, ownerACL) {
				t.Errorf("ACL of %s = %v, %v, want %v", prefix, v.ACL, err, ownerACL)
			}
		})
	}
}

// The move may have to write an ancestor, which must not be deleted or changed concurrently.
func TestMoveToStrongTierPausesEventualAncestors(t *testing.T) {
	toStrong.run(t, "to strong", func(t *testing.T, l *testLeader) {
		toStrong.pause(l)
		_, err := tiers.Do(t.Context(), l.table.Router, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/services", Version: tiers.AnyVersion},
		}})
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("setData on the parent = %v, want ErrUnavailable", err)
		}
	})
}

// The tombstones of the purge would otherwise race with the copy.
func TestMoveCopiesOnlyAfterFollowerHasNoHiddenZnodes(t *testing.T) {
	toEventual.run(t, "to eventual", func(t *testing.T, l *testLeader) {
		steps := 0
		l.onMove = func(_ *moveRequest, x *moveReply) error {
			if !l.paused() || steps == 3 {
				return nil
			}
			l.expectMissing(toEventual.znode(), TierEventual)
			steps++
			x.Live = 3 - steps
			return nil
		}
		mustSucceed(t, l.change(toEventual.change()))
	})
}

func TestCopyFailsIfReplicatedTreeSkipsZnode(t *testing.T) {
	toStrong.run(t, "to strong", func(t *testing.T, l *testLeader) {
		orphan := []eventual.Imported{{Path: toStrong.dir + "/missing/a", ACL: tiers.OpenACL}}
		err := strongStore{l.Rerouter}.write(t.Context(), toStrong.pause(l), orphan)
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("write of a znode without a parent = %v, want ErrUnavailable", err)
		}
	})
}

func TestMemberConfirmsPauseOnlyAfterWritesInFlight(t *testing.T) {
	for _, stage := range []string{"router", "log"} {
		toEventual.run(t, stage, func(t *testing.T, l *testLeader) {
			const path, delay = "/app/late", 20 * time.Millisecond
			l.promoteFollower()
			done := make(chan error, 1)
			write := func(tier tiers.Tier) {
				go func() { done <- l.create(tier, path) }()
				synctest.Wait()
			}
			if stage == "router" {
				l.table.Router.GuardWrites(func(string) error {
					<-time.After(10 * delay)
					return nil
				})
				write(l.table.Router)
			}
			s := toEventual.pause(l)
			if stage == "log" {
				l.net.SetDelay(delay, delay)
				write(l.raft)
			}
			mustSucceed(t, l.awaitClosed(t.Context(), s.Revision))
			if !l.exists(path) {
				t.Errorf("%s is missing at the confirmation, want the write applied", path)
			}
			mustSucceed(t, <-done)
		})
	}
}

type eventQueue chan tiers.Event

func (q eventQueue) Notify(e tiers.Event) { q <- e }

// A read that was dispatched before the switch can set its watch in the source afterwards.
func TestConfirmationOfSwitchTransfersLateWatches(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		s := m.pause(l)
		mustSucceed(t, l.copyZnodes(t.Context(), s, new(MovePlan)))
		s.Revision, s.Closed, s.Routes = s.Revision+1, nil, s.Move.To
		mustSucceed(t, l.Commit(s))
		w := make(eventQueue, 100)
		mustSucceed(t, l.tier(m.from).AddWatch(m.znode(), tiers.ScopePersistent, w))
		mustSucceed(t, l.finishMove(t.Context()))
		for tier, want := range map[string]bool{m.from: false, m.to: true} {
			if got := l.tier(tier).HasWatch(w, m.znode(), tiers.ScopePersistent); got != want {
				t.Errorf("the %s tier has the watch = %v, want %v", tier, got, want)
			}
		}
	})
}

// The copy and the purge must not appear to clients as creations and deletions.
func TestMoveFiresNoCreationOrDeletionEvents(t *testing.T) {
	forBothDirections(t, func(t *testing.T, l *testLeader, m testMove) {
		events := make(eventQueue, 100)
		for _, tier := range []string{m.from, m.to} {
			mustSucceed(t, l.tier(tier).AddWatch("/", tiers.ScopeRecursive, events))
		}
		mustSucceed(t, l.change(m.change()))
		next := m.dir + "/next"
		mustSucceed(t, l.create(l.table.Router, next))
		synctest.Wait()
		var got []string
		for range len(events) {
			e := <-events
			if e.Type != tiers.NodeDataChanged && tiers.AtOrBelow(e.Path, m.dir) {
				got = append(got, e.Type.String()+" "+e.Path)
			}
		}
		if want := []string{"NodeCreated " + next}; !slices.Equal(got, want) {
			t.Errorf("events = %q, want %q", got, want)
		}
	})
}
