package eventualsearch

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// hastyTier acknowledges a write without waiting for the journal.
type hastyTier struct{ tiers.Tier }

func (h hastyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	p := h.Tier.Submit(ctx, txn)
	if p.Answered() || txn.Exclusive || txn.Ops[0].Mode.IsSequential() {
		return p
	}
	return tiers.Completed(tiers.Receipt{Results: []tiers.Result{{Path: txn.Ops[0].Path}}}, nil)
}

// solitaryTier answers the creates of one mode without an exchange.
type solitaryTier struct {
	tiers.Tier
	mode tiers.CreateMode
}

func (s solitaryTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Mode == s.mode {
		txn.Exclusive = false
	}
	return s.Tier.Submit(ctx, txn)
}

// recorder collects the violations of a seed, instead of failing the test.
type recorder struct {
	testing.TB
	mu         sync.Mutex
	violations []string // guarded by mu
}

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.violations = append(r.violations, fmt.Sprintf(format, args...))
}

func TestInjectedBugsAreDetectedByEventualSearch(t *testing.T) {
	longtest.Require(t)
	for name, bug := range map[string]struct {
		flaw  func(tiers.Tier) tiers.Tier
		found []string // parts of the violations that count as detection
	}{
		"a write is acknowledged before its fsync": {
			flaw:  func(t tiers.Tier) tiers.Tier { return hastyTier{t} },
			found: []string{"znodes are lost", "outdated content", "exist after their deletion"},
		},
		"a create skips the exchange": {
			flaw:  func(t tiers.Tier) tiers.Tier { return solitaryTier{t, tiers.Persistent} },
			found: []string{notOneWinner},
		},
		"a sequential create skips the exchange": {
			flaw:  func(t tiers.Tier) tiers.Tier { return solitaryTier{t, tiers.PersistentSequential} },
			found: []string{earlierNameMissing},
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range []uint64{1, 3, 5, 7} { // these are Standalone
				r := new(recorder)
				faketime.Test(t, func(t *testing.T) {
					r.TB = t
					Run(r, seed, new(longtest.Coverage), Internals{flaw: bug.flaw})
				})
				all := strings.Join(r.violations, "\n")
				for _, want := range bug.found {
					if strings.Contains(all, want) {
						t.Logf("seed %d reported %.500s", seed, all)
						return
					}
				}
				t.Logf("seed %d reported only %.500q", seed, all)
			}
			t.Error("no seed detected the injected bug")
		})
	}
}
