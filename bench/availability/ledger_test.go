package availability

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func atSecond(n int) time.Time { return time.Unix(int64(n), 0) }

// testLedger has the caller c, which lists the instance a of the main batch and the candidate b of
// batch 1. Its first phase begins at second 0.
func testLedger() *ledger {
	l := newLedger(slog.New(slog.DiscardHandler))
	l.add(atSecond(-9), "c", kindCaller, mainBatch)
	l.add(atSecond(-9), "a", kindInstance, mainBatch)
	l.add(atSecond(-9), "b", kindCandidate, 1)
	recordList(l, -5, "a b")
	l.beginPhase(atSecond(0), phaseDuring)
	return l
}

func recordList(l *ledger, second int, list string) {
	l.record(atSecond(second), "cache", "c", strings.Fields(list))
}

func TestLedgerWeighsListsByTime(t *testing.T) {
	for name, test := range map[string]struct {
		events func(*ledger)
		want   shares
	}{
		"no change":        {func(*ledger) {}, shares{10, 100, 100}},
		"empty list":       {func(l *ledger) { recordList(l, 8, "") }, shares{10, 80, 80}},
		"missing instance": {func(l *ledger) { recordList(l, 8, "a") }, shares{10, 100, 90}},
		"unknown instance": {func(l *ledger) { recordList(l, 0, "a b x y") }, shares{10, 50, 100}},
		"drain": {
			func(l *ledger) { l.setState(atSecond(2), 1, stateDraining) }, shares{10, 100, 100},
		},
		"crash": {
			func(l *ledger) {
				l.setState(atSecond(2), 1, stateDead)
				recordList(l, 6, "a")
			},
			shares{10, 80, 100},
		},
		"unregistered instance": {
			func(l *ledger) { l.add(atSecond(7), "n", kindInstance, mainBatch) }, shares{10, 100, 90},
		},
		"second caller without a list": {
			func(l *ledger) { l.add(atSecond(0), "d", kindCaller, mainBatch) }, shares{10, 50, 50},
		},
	} {
		l := testLedger()
		test.events(l)
		l.beginPhase(atSecond(10), phaseUnmeasured)
		if got := l.result().During; got != test.want {
			t.Errorf("%s: shares = %+v, want %+v", name, got, test.want)
		}
	}
}

func TestLedgerSeparatesPhasesAndMeasuresConvergenceFromLastEvent(t *testing.T) {
	l := testLedger()
	l.setState(atSecond(0), 1, stateDead)
	l.record(atSecond(1), "lost", "a", nil)
	l.record(atSecond(1), "lost", "b", nil)
	l.beginPhase(atSecond(10), phaseAfter)
	if l.isExact() {
		t.Error("isExact() = true while a dead instance is listed")
	}
	recordList(l, 14, "a")
	l.beginPhase(atSecond(30), phaseUnmeasured)
	want := serviceResult{
		During: shares{10, 50, 100}, After: shares{20, 90, 100},
		LostSessions: count{1, 2}, LostCandidates: count{0, 1}, ExactMillis: 4000, Converged: true,
	}
	if got := l.result(); got != want {
		t.Errorf("result() = %+v, want %+v", got, want)
	}
}

func TestLedgerCountsLateSkippedAndRejectedLookups(t *testing.T) {
	l := testLedger()
	l.beginLookups(atSecond(0))
	if callers := l.beginLookups(atSecond(1)); len(callers) > 0 {
		t.Errorf("beginLookups() = %q while a lookup is in flight, want no callers", callers)
	}
	l.record(atSecond(6), "lookup", "c", nil)
	l.beginLookups(atSecond(7))
	l.record(atSecond(7), "error", "c", nil)
	l.beginLookups(atSecond(20))
	l.record(atSecond(20), "lookup", "c", nil)
	if got, want := l.result().FailedLookups, (count{3, 4}); got != want {
		t.Errorf("failed lookups = %v, want %v", got, want)
	}
}
