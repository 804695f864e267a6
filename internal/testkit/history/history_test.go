package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// faultyTier lets a test replace Submit and Read.
type faultyTier struct {
	tiers.Tier
	mu     sync.Mutex // serializes submit and read, and guards their state
	submit func(ctx context.Context, inner tiers.Tier, txn tiers.Txn) *tiers.Pending
	read   func(ctx context.Context, inner tiers.Tier, q tiers.Query) (tiers.View, error)
}

func (w *faultyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if w.submit == nil {
		return w.Tier.Submit(ctx, txn)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.submit(ctx, w.Tier, txn)
}

func (w *faultyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if w.read == nil {
		return w.Tier.Read(ctx, q)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.read(ctx, w.Tier, q)
}

type eventChan chan tiers.Event

func (b eventChan) Notify(ev tiers.Event) {
	select {
	case b <- ev:
	default:
	}
}

// runWorkload runs three clients against an in-memory tier, optionally wrapped, and checks their
// history.
func runWorkload(t *testing.T, seed uint64, wrap func(tiers.Tier) tiers.Tier) (err error) {
	t.Helper()
	faketime.Test(t, func(t *testing.T) {
		inner := memtier.New(memtier.Options{})
		defer inner.Close()
		rec := New()
		tier := tiers.Tier(inner)
		if wrap != nil {
			tier = wrap(inner)
		}
		var work sync.WaitGroup
		for i := range uint64(3) {
			c := rec.Client(fmt.Sprint("c", i), "m1", tier)
			rng := rand.New(rand.NewPCG(seed, i))
			work.Go(func() { c.work(t.Context(), rng) })
		}
		work.Wait()
		synctest.Wait()
		final := make(map[string]Znode)
		var zxid tiers.Zxid
		for i := range 4 {
			path := fmt.Sprint("/k", i)
			v, err := inner.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
			zxid = v.Zxid
			if err == nil {
				final[path] = Znode{v.Data, v.Stat}
			}
		}
		err = rec.Check(Options{UniqueData: true, Final: final, FinalZxid: zxid})
	})
	return err
}

func (c *Client) work(ctx context.Context, rng *rand.Rand) {
	for i := range 120 {
		path := fmt.Sprint("/k", rng.IntN(4))
		data := []byte(fmt.Sprint(c.name, "-", i))
		version := tiers.AnyVersion
		if rng.IntN(2) == 0 {
			version = int32(rng.IntN(4))
		}
		do := func(op tiers.Op) { _, _ = tiers.Do(ctx, c, tiers.Txn{Ops: []tiers.Op{op}}) }
		switch rng.IntN(8) {
		case 0, 1:
			do(tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data, ACL: tiers.OpenACL})
		case 2:
			do(tiers.Op{Kind: tiers.OpDelete, Path: path, Version: version})
		case 3, 4:
			do(tiers.Op{Kind: tiers.OpSetData, Path: path, Data: data, Version: version})
		case 5:
			_, _ = c.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat})
		case 6:
			_, _ = c.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData,
				Watch: &tiers.WatchSpec{Watcher: make(eventChan, 8), Scope: tiers.ScopeData}})
		default:
			_, _ = c.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
		}
		<-time.After(time.Duration(rng.IntN(3)) * time.Millisecond)
	}
}

func TestCorrectHistoryPasses(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		if err := runWorkload(t, seed, nil); err != nil {
			t.Errorf("seed %d: Check() = %v, want nil", seed, err)
		}
	}
	// Lost responses are legal, whether or not the transaction was applied.
	for seed := range uint64(10) {
		n := 0
		err := runWorkload(t, seed, func(inner tiers.Tier) tiers.Tier {
			return &faultyTier{Tier: inner,
				submit: func(ctx context.Context, inner tiers.Tier, txn tiers.Txn) *tiers.Pending {
					switch n++; {
					case n%10 == 0:
						_, _ = inner.Submit(ctx, txn).Wait(ctx)
						return tiers.Completed(tiers.Receipt{},
							&tiers.UnknownOutcomeError{Cause: errors.New("lost")})
					case n%10 == 5:
						return tiers.Completed(tiers.Receipt{},
							&tiers.UnknownOutcomeError{Cause: errors.New("lost")})
					}
					return inner.Submit(ctx, txn)
				}}
		})
		if err != nil {
			t.Errorf("seed %d with lost responses: Check() = %v, want nil", seed, err)
		}
	}
}

func TestInjectedFaultsAreDetected(t *testing.T) {
	t.Parallel()
	everySeventh := func() func() bool {
		n := 0
		return func() bool { n++; return n%7 == 0 }
	}
	for name, wrap := range map[string]func(inner tiers.Tier) tiers.Tier{
		"a stale read": func(inner tiers.Tier) tiers.Tier {
			trigger, old := everySeventh(), make(map[string]tiers.View)
			return &faultyTier{Tier: inner,
				read: func(ctx context.Context, inner tiers.Tier, q tiers.Query) (tiers.View, error) {
					if v, ok := old[q.Path]; ok && trigger() {
						return v, nil
					}
					v, err := inner.Read(ctx, q)
					if err == nil && q.Want == tiers.WantData {
						old[q.Path] = v
					}
					return v, err
				}}
		},
		"a stale read with a current zxid": func(inner tiers.Tier) tiers.Tier {
			trigger, old := everySeventh(), make(map[string]tiers.View)
			return &faultyTier{Tier: inner,
				read: func(ctx context.Context, inner tiers.Tier, q tiers.Query) (tiers.View, error) {
					fresh, err := inner.Read(ctx, q)
					if v, ok := old[q.Path]; ok && trigger() {
						v.Zxid = fresh.Zxid
						return v, nil
					}
					if err == nil && q.Want == tiers.WantData {
						old[q.Path] = fresh
					}
					return fresh, err
				}}
		},
		"a write that is applied twice": func(inner tiers.Tier) tiers.Tier {
			trigger := everySeventh()
			return &faultyTier{Tier: inner,
				submit: func(ctx context.Context, inner tiers.Tier, txn tiers.Txn) *tiers.Pending {
					p := inner.Submit(ctx, txn)
					if trigger() {
						return inner.Submit(ctx, txn)
					}
					return p
				}}
		},
		"a lost write": func(inner tiers.Tier) tiers.Tier {
			trigger := everySeventh()
			return &faultyTier{Tier: inner,
				submit: func(ctx context.Context, inner tiers.Tier, txn tiers.Txn) *tiers.Pending {
					p := inner.Submit(ctx, txn)
					if _, err, _ := p.Result(); err == nil && txn.Ops[0].Kind == tiers.OpCreate &&
						trigger() {
						inner.Submit(ctx,
							tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: txn.Ops[0].Path,
								Version: tiers.AnyVersion}}})
					}
					return p
				}}
		},
		"a reused zxid": func(inner tiers.Tier) tiers.Tier {
			trigger := everySeventh()
			return &faultyTier{Tier: inner,
				submit: func(ctx context.Context, inner tiers.Tier, txn tiers.Txn) *tiers.Pending {
					r, err := inner.Submit(ctx, txn).Wait(ctx)
					if err == nil && trigger() {
						r.Zxid--
					}
					return tiers.Completed(r, err)
				}}
		},
		"an ignored version condition": func(inner tiers.Tier) tiers.Tier {
			return &faultyTier{Tier: inner,
				submit: func(ctx context.Context, inner tiers.Tier, txn tiers.Txn) *tiers.Pending {
					modified := txn
					if txn.Ops[0].Kind == tiers.OpSetData {
						op := txn.Ops[0]
						op.Version = tiers.AnyVersion
						modified.Ops = []tiers.Op{op}
					}
					return inner.Submit(ctx, modified)
				}}
		},
		"a lost event": func(inner tiers.Tier) tiers.Tier {
			return &faultyTier{Tier: inner,
				read: func(ctx context.Context, inner tiers.Tier, q tiers.Query) (tiers.View, error) {
					watched := q.Watch != nil
					q.Watch = nil
					v, err := inner.Read(ctx, q)
					v.Armed = watched && err == nil
					return v, err
				}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			found := 0
			for seed := range uint64(5) {
				var v *Violation
				if err := runWorkload(t, seed, wrap); errors.As(err, &v) && v.Story != "" {
					found++
				}
			}
			if found < 4 {
				t.Errorf("detected in %d of 5 seeds, want at least 4", found)
			}
		})
	}
}

// The Porcupine check runs here without the zxid-based checks.
func TestLinearizabilityCheckDetectsStaleRead(t *testing.T) {
	t.Parallel()
	rec := New()
	c := rec.Client("c1", "m1", nil)
	txn := func(kind tiers.OpKind, data string, z tiers.Zxid, version int32, err error) {
		o := c.call(&tiers.Txn{Ops: []tiers.Op{{Kind: kind, Path: "/x", Data: []byte(data),
			Version: tiers.AnyVersion}}}, nil, false)
		o.complete(z, []tiers.Result{{Path: "/x",
			Stat: tiers.Stat{Czxid: 1, Mzxid: z, Version: version}}}, tiers.View{}, err)
	}
	get := func(data string, version int32) {
		o := c.call(nil, &tiers.Query{Path: "/x", Want: tiers.WantData}, false)
		o.complete(9, nil, tiers.View{Data: []byte(data), Stat: tiers.Stat{Version: version}}, nil)
	}
	check := func() error {
		return (&history{ops: rec.ops, options: Options{SearchTime: time.Minute}}).checkLinearizable()
	}
	txn(tiers.OpCreate, "a", 1, 0, nil)
	txn(tiers.OpSetData, "b", 2, 1, nil)
	txn(tiers.OpSetData, "c", 0, 0, &tiers.UnknownOutcomeError{Cause: errors.New("lost")})
	get("b", 1)
	get("c", 2)
	if err := check(); err != nil {
		t.Fatal(err)
	}
	get("b", 1)
	if err := check(); err == nil {
		t.Error("a stale read was not detected")
	}
}

// The invalid histories have consistent zxids, so only Porcupine detects the real-time violation.
func TestLinearizabilityDoesNotRelyOnZxids(t *testing.T) {
	t.Parallel()
	checkScenarios(t, Options{}, map[string]scenario{
		"valid sequential znode": {func(t *builder) {
			t.a.sequential(1, "/x", "/x0000000000")
			t.b.readsData(1, "/x0000000000", "", stat(1, 1, 0))
			t.b.remove(2, "/x0000000000", 0)
			t.b.readsMissing(2, "/x0000000000")
		}, ""},
		"ErrNodeExists from an old state": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.remove(2, "/x", 0)
			t.b.fails(1, tiers.OpCreate, "/x", "b", 0, tiers.ErrNodeExists) // reported at zxid 1
		}, "linearizability"},
		"ErrNoNode from an old state": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.fails(0, tiers.OpSetData, "/x", "b", 0, tiers.ErrNoNode)
		}, "linearizability"},
	})
}

// Operations before a Cut are discarded and cause no violations. Later ones are still checked.
func TestCutDiscardsEarlierOperations(t *testing.T) {
	t.Parallel()
	checkScenarios(t, Options{UniqueData: true}, map[string]scenario{
		"valid": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(tiers.ScopeData, 1, "/x", stat(1, 1, 0))
			t.rec.Cut()
			t.notify(tiers.NodeDataChanged, 2, "/x")
			t.b.create(3, "/y", "b")
			t.b.readsData(3, "/x", "c", stat(1, 2, 1))
			t.b.lists(3, "/", "x", "y")
		}, ""},
		"lost write after Cut": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.rec.Cut()
			t.b.create(2, "/y", "b")
			t.b.readsMissing(2, "/y")
		}, "stale or lost"},
	})
}
