package limits_test

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/traffic"
)

func checksOf(paths ...string) tiers.Txn {
	txn := tiers.Txn{Waits: true}
	for _, path := range paths {
		txn.Ops = append(txn.Ops, tiers.Op{Kind: tiers.OpCheck, Path: path, Version: tiers.AnyVersion})
	}
	return txn
}

func TestLimitMatchesEveryPathOfTransaction(t *testing.T) {
	const own = tiers.OwnPath + "/x"
	for _, c := range []struct {
		limit     string
		paths     []string
		throttled bool
	}{
		{"/a", []string{"/b", "/c", "/a/x"}, true},
		{"/a", []string{"/a", "/a/x", "/a/y"}, true},
		{"/a", []string{own, "/a"}, true},
		{"/a", []string{"/b", "/ab"}, false},
		{"/", []string{own, own + "/y"}, false},
		{"/zookeeper", []string{"/b", own}, false},
	} {
		faketime.Test(t, func(t *testing.T) {
			tree, g := memtier.New(memtier.Options{}), gate.New()
			defer tree.Close()
			if err := g.Set([]limits.Limit{{Path: c.limit, Rate: 1}}); err != nil {
				t.Fatal(err)
			}
			limited := throttle.Over(tree, g, netip.MustParseAddr("10.0.0.1"), "")
			expect := func(when string, want bool) {
				_, err := limited.Submit(t.Context(), checksOf(c.paths...)).Wait(t.Context())
				if _, got := errors.AsType[*tiers.LimitedError](err); got != want {
					t.Errorf("%+v: %s = %v, want throttled = %t", c, when, err, want)
				}
			}
			expect("first request", false)
			expect("second request", c.throttled)
			<-time.After(time.Second)
			expect("request after one second", false) // a multi counts once
		})
	}
}

func TestDryRunMatchesEveryPathOfTransaction(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, recorder := memtier.New(memtier.Options{}), book.NewRecorder()
		defer tree.Close()
		requests := recorder.Follow(func(*traffic.Request) bool { return true })
		defer requests.Close()
		trial, err := gate.New().Trial(limits.Limit{Path: "/a", Rate: 1})
		if err != nil {
			t.Fatal(err)
		}
		metered := tally.New(tally.Config{Sink: recorder}).Over(tree)
		for _, last := range []string{"/a/x", "/c", "/a"} {
			_, _ = tiers.Do(t.Context(), metered, checksOf("/b", last)) // the znodes do not exist
			r := <-requests.C
			trial.Add(&r)
		}
		if got := trial.Victims(); len(got) != 1 || got[0].Requests != 2 || got[0].Held != 1 {
			t.Errorf("Victims() = %+v, want one client with 2 requests, of which 1 is throttled", got)
		}
	})
}
