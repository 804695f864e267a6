package native

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/tiers"
)

// watcher receives each change of one znode in its own goroutine, as an application would.
type watcher struct {
	events  chan tiers.Event // capacity 1, because the next change waits for all watchers
	value   []byte           // the latest value; value and seen may be read once missing is 0
	seen    time.Time        // the arrival time of value
	missing *atomic.Int64
	all     chan struct{} // signaled when missing reaches 0
}

// Notify implements tiers.Watcher.
func (w *watcher) Notify(e tiers.Event) {
	select {
	case w.events <- e:
	default: // the goroutine has exited
	}
}

// run records the value of each event until ctx is canceled.
func (w *watcher) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-w.events:
			w.value, w.seen = e.Data, time.Now()
		}
		if w.missing.Add(-1) == 0 {
			w.all <- struct{}{}
		}
	}
}

func (m *Members) watch(ctx context.Context, spec load.Spec, out *load.Out) error {
	const path = "/config/watched"
	for _, p := range []string{"/config", path} {
		if err := create(ctx, m.nodes[0].Tier(), nil, p); err != nil &&
			!errors.Is(err, tiers.ErrNodeExists) {
			return err
		}
	}
	for _, n := range m.nodes {
		if err := tiers.Sync(ctx, n.Tier(), path); err != nil {
			return err
		}
	}
	watching, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var missing atomic.Int64
	all, watchers := make(chan struct{}, 1), make([]*watcher, spec.Sessions)
	for i := range watchers {
		tree := m.node(i).Tier()
		w := &watcher{events: make(chan tiers.Event, 1), missing: &missing, all: all}
		watchers[i] = w
		if err := tree.AddWatch(path, tiers.ScopePersistent, w); err != nil {
			return err
		}
		defer tree.Unwatch(w, "", tiers.ScopeAny)
		wg.Go(func() { w.run(watching) })
	}
	latency, last := load.NewLatency(), []float64{}
	var busy time.Duration
	for r := range spec.Rounds + 1 {
		if r == 1 { // round 0 is the warm-up
			if err := out.Mark(load.MarkBegin); err != nil {
				return err
			}
		}
		data := fmt.Appendf(nil, "%*d", spec.Size, r)
		missing.Store(int64(len(watchers)))
		began := time.Now()
		op := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: data, Version: tiers.AnyVersion}
		if _, err := tiers.Do(ctx, m.nodes[0].Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			return err
		}
		limit := time.NewTimer(time.Minute)
		select {
		case <-all:
			limit.Stop()
		case <-limit.C:
			return fmt.Errorf("round %d: %d watchers were not notified within a minute", r, missing.Load())
		case <-ctx.Done():
			limit.Stop()
			return context.Cause(ctx)
		}
		if r == 0 {
			continue
		}
		var end time.Duration
		for i, w := range watchers {
			if !bytes.Equal(w.value, data) {
				return fmt.Errorf("round %d: watcher %d has %q, want %q", r, i, w.value, data)
			}
			d := w.seen.Sub(began)
			latency.Add(d)
			end = max(end, d)
		}
		last = append(last, end.Seconds())
		busy += end
	}
	if err := out.Mark(load.MarkEnd); err != nil {
		return err
	}
	slices.Sort(last)
	return out.Result(load.Result{Count: latency.Count(), Seconds: busy.Seconds(),
		Values: map[string]float64{"last": last[len(last)/2]}}, latency)
}
