package availability

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"
)

func atSecond(n int) time.Time { return time.Unix(int64(n), 0) }

// testLedger has the caller c, the instances a and b, and the replacement n.
func testLedger() *ledger {
	l := newLedger(slog.New(slog.DiscardHandler))
	l.clients = map[string]*clientRecord{
		"c": {kind: kindCaller}, "a": {kind: kindInstance}, "b": {kind: kindCandidate},
		"n": {kind: kindInstance, inOutage: true},
	}
	return l
}

// recordListings records one listing per second from both sources.
func recordListings(l *ledger, firstSecond int, listings ...string) {
	for i, listing := range listings {
		now := atSecond(firstSecond + i)
		l.beginLookup(now, "c", true)
		l.record(now, sourceLookup, "c", strings.Fields(listing))
		l.record(now, sourceCache, "c", strings.Fields(listing))
	}
}

func TestLedgerCountsOnlyLastingGapsOfListedInstances(t *testing.T) {
	for listings, want := range map[string]int{
		"a b,a b,a b":   0,
		"a b,a,a b,a":   0,
		"a b,a,a,a b":   1,
		"a b n,,,a b n": 3,
	} {
		l := testLedger()
		recordListings(l, 0, strings.Split(listings, ",")...)
		if got := l.result().Missing.N; got != want {
			t.Errorf("missing instances after %q = %d, want %d", listings, got, want)
		}
	}
}

func TestLedgerMeasuresConvergenceFromEndOfOutage(t *testing.T) {
	l := testLedger()
	recordListings(l, 0, "a b")
	l.clients["a"].stopped, l.clients["a"].inOutage = true, true
	l.record(atSecond(1), "lost", "a", nil)
	l.record(atSecond(1), "lost", "b", nil)
	l.endOutage(atSecond(10))
	recordListings(l, 11, "a b", "a b n")
	if l.isExact() {
		t.Error("isExact() = true while a stopped instance is listed")
	}
	recordListings(l, 13, "b n", "b n")
	want := serviceResult{
		FailedLookups: count{0, 5}, Missing: count{0, 3}, Unlisted: count{1, 1}, Dead: count{1, 1},
		LostSessions: count{0, 3}, LostCandidates: count{1, 1},
		CompleteMillis: 1000, ExactMillis: 2000, Converged: true,
	}
	if got := l.result(); got != want {
		t.Errorf("result() = %+v, want %+v", got, want)
	}
}

func TestLedgerCountsLateSkippedAndRejectedLookups(t *testing.T) {
	l := testLedger()
	l.beginLookup(atSecond(0), "c", true)
	if l.beginLookup(atSecond(1), "c", true) {
		t.Error("beginLookup() = true while a lookup is in flight")
	}
	l.record(atSecond(6), sourceLookup, "c", nil)
	l.beginLookup(atSecond(7), "c", true)
	l.record(atSecond(7), "error", "c", nil)
	recordListings(l, 20, "a b")
	if got, want := l.result().FailedLookups, (count{3, 4}); got != want {
		t.Errorf("failed lookups = %v, want %v", got, want)
	}
}

func TestDeployIsComparedByLibrary(t *testing.T) {
	ours := []serviceResult{
		{Library: kazoo, Agent: true, Missing: count{1, 14}},
		{Library: goAPI, ExactMillis: 9000},
	}
	theirs := []serviceResult{{Library: kazoo}, {Library: curator, Missing: count{2, 14}}}
	if got, want := deployDeficits(ours, theirs), []string{"healthy missing"}; !slices.Equal(got, want) {
		t.Errorf("deployDeficits() = %q, want %q", got, want)
	}
}
