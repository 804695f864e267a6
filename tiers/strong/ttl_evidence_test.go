package strong

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

// This file tests the evidence from which the reaper derives its deadlines and cutoffs. The tests
// of whole clusters allow a deletion two seconds, which hides a smaller error in one rule.

// newLoneTreeTime returns a treeTime without a cluster. Its tree is at zxid 100, and has a TTL
// znode.
func newLoneTreeTime(t *testing.T) *treeTime {
	t.Helper()
	tr := tree.New()
	for n := uint64(1); tr.Zxid() < 100; n++ {
		op := renew("/a", time.Hour)
		if n == 1 {
			op = expiring("/a", time.Hour)
		}
		txn := &tiers.Txn{Ops: []tiers.Op{op}}
		if _, err := tr.Apply(1, tree.Origin{Member: 1, Incarnation: 1}, n, txn); err != nil {
			t.Fatal(err)
		}
	}
	e := &engine{cfg: Config{Clock: time.Now}, log: testLogger(), diverged: tr.Quarantined}
	return newTreeTime(e, tr, nil)
}

func TestDeadlineUsesMtimeOnlyForChangesThatNoMemberHasMarked(t *testing.T) {
	const (
		wall   = 1_800_000_000_000 // the confirmed time of the member's start
		old    = wall - 20_000
		ttl    = time.Minute
		margin = time.Second + time.Millisecond // a fast clock, and the rounding of an mtime
		s      = time.Second
	)
	// The member has caught up at zxid 10 after 3 s, and marked zxid 20 after 5 s. It is now 8 s.
	for name, c := range map[string]struct {
		confirmed int64
		life      tree.Lifetime
		want      time.Duration
	}{
		"marked":            {wall, tree.Lifetime{Mzxid: 11, Mtime: old, TTL: ttl}, 5*s + ttl},
		"exactly marked":    {wall, tree.Lifetime{Mzxid: 20, Mtime: old, TTL: ttl}, 5*s + ttl},
		"not marked yet":    {wall, tree.Lifetime{Mzxid: 21, Mtime: old, TTL: ttl}, 8*s + ttl},
		"before the start":  {wall, tree.Lifetime{Mzxid: 10, Mtime: old, TTL: ttl}, margin - 20*s + ttl},
		"unconfirmed clock": {0, tree.Lifetime{Mzxid: 10, Mtime: -20_000, TTL: ttl}, 3*s + ttl},
		"mtime after mark":  {wall, tree.Lifetime{Mzxid: 10, Mtime: wall + 9000, TTL: ttl}, 3*s + ttl},
		"highest mtime":     {wall, tree.Lifetime{Mzxid: 10, Mtime: math.MaxInt64, TTL: ttl}, 3*s + ttl},
		"container":         {wall, tree.Lifetime{Mzxid: 10}, 3 * s},
		"half of longest TTL": {
			wall, tree.Lifetime{Mzxid: 10, Mtime: wall - tiers.MaxTTL.Milliseconds()/2, TTL: tiers.MaxTTL},
			margin + tiers.MaxTTL - time.Duration(tiers.MaxTTL.Milliseconds()/2)*time.Millisecond,
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				tt := newTreeTime(&engine{}, nil, nil)
				tt.wallAtOpen = c.confirmed
				tt.marks.add(10, tt.opened.Add(3*s))
				tt.marks.add(20, tt.opened.Add(5*s))
				tt.caughtUp(10)
				tt.caughtUp(20)
				<-time.After(8 * s)
				if got := tt.deadline(c.life); got != c.want {
					t.Errorf("deadline(%+v) = %v, want %v", c.life, got, c.want)
				}
			})
		})
	}
}

// The sender may have produced its report at any time between the request and the response.
func TestDelayedTimeReportOnlyPostponesExpiry(t *testing.T) {
	const request, response = 3 * time.Second, 4 * time.Second
	faketime.Test(t, func(t *testing.T) {
		sender, start := newLoneTreeTime(t), time.Now()
		sender.caughtUp(40)
		sender.mark()
		<-time.After(time.Minute)
		sender.quorums.add(quorumSpan{start, start.Add(50 * time.Second)})

		receiver, sent := newLoneTreeTime(t), time.Now()
		receiver.caughtUp(100)
		receiver.mark()
		<-time.After(request)
		report, err := sender.handleReport(nil)
		<-time.After(response)
		if err := errors.Join(err, receiver.addReport(report, sent)); err != nil {
			t.Fatal(err)
		}
		if got, want := receiver.marks.minAge(100, time.Now()), time.Minute+request; got != want {
			t.Errorf("age of the commit = %v, want %v", got, want)
		}
		want := []quorumSpan{{start.Add(response), start.Add(50*time.Second - request)}}
		if got := receiver.quorums.spans; !slices.Equal(got, want) {
			t.Errorf("times with a quorum = %v, want %v", got, want)
		}
	})
}

func TestTimeReportRevisesDeadlinesThatItChanges(t *testing.T) {
	for name, c := range map[string]struct {
		markedAfter, wantMarkedAfter tiers.Zxid
		older                        time.Duration // than the receiver's mark
		wantRevised                  bool
	}{
		"sender started later":   {90, 50, 0, false},
		"sender started earlier": {10, 10, 0, true},
		"sender has older mark":  {50, 50, time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				sender, receiver := newLoneTreeTime(t), newLoneTreeTime(t)
				sender.caughtUp(c.markedAfter)
				sender.mark()
				<-time.After(c.older)
				receiver.caughtUp(50)
				receiver.mark()
				receiver.wallAtOpen = receiver.opened.UnixMilli()
				report, err := sender.handleReport(nil)
				if err := errors.Join(err, receiver.addReport(report, time.Now())); err != nil {
					t.Fatal(err)
				}
				if receiver.markedAfter != c.wantMarkedAfter {
					t.Errorf("markedAfter = %v, want %v", receiver.markedAfter, c.wantMarkedAfter)
				}
				if c.wantRevised && !receiver.revised.Load() {
					t.Error("revised = false, want true")
				}
			})
		})
	}
}

func TestQuarantinedMemberSendsNoTimeReport(t *testing.T) {
	tt := newLoneTreeTime(t)
	tt.tree.Quarantine(errDiverged)
	if _, err := tt.handleReport(nil); !errors.Is(err, errDiverged) {
		t.Errorf("handleReport = %v, want %v", err, errDiverged)
	}
}

func TestExpiryStaysAtOutageUntilQuorumHasLastedThirtySeconds(t *testing.T) {
	const none = -1
	for name, c := range map[string]struct {
		spans   [][2]float64 // in seconds
		horizon float64
		paused  bool
	}{
		"start":                   {[][2]float64{{0, 29.999}}, none, true},
		"30s after the start":     {[][2]float64{{0, 30}}, 30, false},
		"gap of 2s":               {[][2]float64{{0, 50}, {52, 53}}, 53, false},
		"longer gap":              {[][2]float64{{0, 50}, {52.001, 53}}, 50, true},
		"contained span":          {[][2]float64{{0, 50}, {10, 20}}, 50, false},
		"overlap counts once":     {[][2]float64{{0, 50}, {100, 120}, {105, 125}}, 50, true},
		"gap filled by another":   {[][2]float64{{0, 50}, {60, 65}, {49, 61}}, 65, false},
		"first of two pauses":     {[][2]float64{{0, 50}, {100, 120}, {200, 209}}, 50, true},
		"second of two pauses":    {[][2]float64{{0, 50}, {100, 120}, {200, 210}}, 120, true},
		"end of the second pause": {[][2]float64{{0, 50}, {100, 120}, {200, 230}}, 230, false},
	} {
		at := func(seconds float64) time.Time { return time.UnixMilli(int64(math.Round(1000 * seconds))) }
		want := at(c.horizon)
		if c.horizon == none {
			want = time.Time{}
		}
		for _, order := range []string{"given", "reverse"} {
			var h quorumHistory
			for _, s := range c.spans {
				h.add(quorumSpan{at(s[0]), at(s[1])})
			}
			if got := h.horizon(); !got.Equal(want) {
				t.Errorf("%s, in %s order: horizon = %v, want %v", name, order, got, want)
			}
			if got := h.paused(); got != c.paused {
				t.Errorf("%s, in %s order: paused = %v, want %v", name, order, got, c.paused)
			}
			slices.Reverse(c.spans)
		}
	}
}

func TestGapBetweenConfirmationsIsOutageOnlyIfLongerThanExpected(t *testing.T) {
	for name, c := range map[string]struct {
		gap, expected time.Duration
		paused        bool
	}{
		"election":             {2 * time.Second, time.Second, false},
		"outage":               {2001 * time.Millisecond, time.Second, true},
		"rare confirmations":   {5 * time.Second, 5 * time.Second, false},
		"rare ones and outage": {5001 * time.Millisecond, 5 * time.Second, true},
	} {
		faketime.Test(t, func(t *testing.T) {
			var h quorumHistory
			h.addCreation(0)
			<-time.After(c.gap)
			h.confirm(c.expected)
			if got := h.paused(); got != c.paused {
				t.Errorf("%s: paused = %v, want %v", name, got, c.paused)
			}
		})
	}
}

// Each start replays the entry that has created the cluster, unless a snapshot covers it.
func TestOnlyRecentCreationOfClusterAvoidsPause(t *testing.T) {
	for age, paused := range map[time.Duration]bool{
		time.Hour: true, time.Second: false, -time.Second: false, -time.Hour: true,
	} {
		faketime.Test(t, func(t *testing.T) {
			var h quorumHistory
			h.addCreation(age)
			h.confirm(0)
			horizon := h.horizon()
			if got := !horizon.Equal(time.Now()); got != paused || horizon.After(time.Now()) {
				t.Errorf("horizon of a cluster created %v ago = %v, want a pause: %v", age, horizon, paused)
			}
		})
	}
}

func TestSavedQuorumsAreOlderByTheDowntime(t *testing.T) {
	const downtime = 10 * time.Second
	for name, c := range map[string]struct {
		clockStep time.Duration
		kept      bool
	}{"correct clock": {0, true}, "clock set back": {-time.Hour, false}} {
		faketime.Test(t, func(t *testing.T) {
			stable := disk.Stable{
				StableStore: raft.NewInmemStore(), Disk: disk.New(time.Second, testLogger(), nil),
			}
			before, want := newLoneTreeTime(t), time.Now()
			before.loadQuorums(stable)
			before.quorums.addCreation(0)
			<-time.After(time.Second)
			before.saveQuorums()
			<-time.After(downtime)
			after := newLoneTreeTime(t)
			after.cfg.Clock = func() time.Time { return time.Now().Add(c.clockStep) }
			after.loadQuorums(stable)
			if !c.kept {
				want = time.Time{}
			}
			if got := after.quorums.horizon(); !got.Equal(want) {
				t.Errorf("%s: horizon after a restart = %v, want %v", name, got, want)
			}
		})
	}
}

func TestClockAndTimeReportsNeedMajorityOfVoters(t *testing.T) {
	const near, far = 900 * time.Millisecond, 1100 * time.Millisecond
	faketime.Test(t, func(t *testing.T) {
		c, setClock := skewedCluster(t, 4)
		m := c.leader("")
		others, tt := c.others(m), m.tier.reaper.time
		for _, x := range []struct {
			name   string
			errors [3]time.Duration // of the other voters' clocks
			want   bool
		}{
			{"one is far ahead", [3]time.Duration{far, near, -near}, true},
			{"two are far ahead", [3]time.Duration{far, far, 0}, false},
			{"two are far behind", [3]time.Duration{0, -far, -far}, false},
		} {
			for i, other := range others {
				setClock(other, x.errors[i])
			}
			if got := tt.confirm(t.Context(), time.Now(), time.Now()); got != x.want {
				t.Errorf("%s: confirm = %v, want %v", x.name, got, x.want)
			}
		}
		for _, other := range others {
			setClock(other, 0)
		}
		for i, want := range []bool{true, false} {
			c.stop(others[i])
			if got := tt.confirm(t.Context(), time.Now(), time.Now()); got != want {
				t.Errorf("confirm with %d of 4 voters down = %v, want %v", i+1, got, want)
			}
			if got := tt.fetchReports(t.Context(), nil); got != want {
				t.Errorf("fetchReports with %d of 4 voters down = %v, want %v", i+1, got, want)
			}
		}
	})
}

// A larger entry could exceed the limit of the log, and an empty one would never finish the work.
func TestDeletionsOfLongPathsAreSplitIntoEntries(t *testing.T) {
	for name, c := range map[string]struct{ length, count, limit, want int }{
		"short paths":   {10, 5, 9, 5},
		"too many":      {10, 5, 3, 3},
		"long paths":    {300 << 10, 5, 9, 3},
		"one huge path": {2 << 20, 2, 9, 1},
	} {
		rs := slices.Repeat([]tree.Reaping{{Path: strings.Repeat("x", c.length)}}, c.count)
		if got := fitEntry(rs, c.limit); got != c.want {
			t.Errorf("%s: fitEntry = %d, want %d", name, got, c.want)
		}
	}
}
