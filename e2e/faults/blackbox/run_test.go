//go:build foreign

package blackbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
)

// run is one deployment under a sequence of rounds.
type run struct {
	*deployment
	t          *testing.T
	began      time.Time
	lastValue  atomic.Int64
	rounds     []*round
	usedShards bool
	events     journal[string] // the executed schedule
	violations bytes.Buffer    // including those that are not printed
}

// journal is an append-only list that is safe for concurrent use.
type journal[T any] struct {
	mu      sync.Mutex
	entries []T
}

func (j *journal[T]) add(entry T) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries = append(j.entries, entry)
}

func (j *journal[T]) snapshot() []T {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.entries)
}

func runSeed(ctx context.Context, t *testing.T, l layout, p *programs) {
	prefix := fmt.Sprintf("blackbox-%s-%d-", l.topology, l.seed)
	dir, err := os.MkdirTemp(absolute(t, *logsFlag), prefix)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			os.RemoveAll(dir)
		}
	})
	r := &run{deployment: deploy(t, l, p, dir), t: t, began: time.Now()}
	if err := r.execute(ctx); err != nil {
		t.Errorf("round %d: %v", len(r.rounds), err)
	}
	r.checkCrashes()
	r.report(r.checkHistory())
}

func (r *run) now() time.Duration  { return time.Since(r.began) }
func (r *run) uniqueValue() string { return fmt.Sprint(r.lastValue.Add(1)) }

func (r *run) logf(format string, args ...any) {
	r.events.add(fmt.Sprintf("%8.3f %s %s", r.now().Seconds(), time.Now().Format("15:04:05.000"),
		fmt.Sprintf(format, args...)))
}

func (r *run) execute(ctx context.Context) error {
	if err := r.boot(ctx); err != nil {
		return fmt.Errorf("start deployment: %w", err)
	}
	schedule := newScheduler(r.layout, selectedFaults())
	workloads := rand.New(rand.NewPCG(r.seed, 2))
	for end := r.now() + *timeFlag; r.now() < end; {
		next := &round{run: r, number: len(r.rounds) + 1}
		r.rounds = append(r.rounds, next)
		if err := next.execute(ctx, schedule.next(), fork(workloads)); err != nil {
			return err
		}
	}
	// Later faults must not lose the writes of earlier rounds.
	return concurrently(r.rounds, func(earlier *round) error {
		return eventually(ctx, func() error { return earlier.readAll(ctx, r.observer) })
	})
}

func (r *run) boot(ctx context.Context) error {
	for _, n := range r.servers {
		n.start()
	}
	if _, err := awaitVoters(ctx, r.servers); err != nil {
		return err
	}
	for _, n := range slices.Concat(r.relays, r.agents, []*node{r.observer}) {
		n.start()
	}
	if err := r.createRoots(ctx); err != nil {
		return err
	}
	for _, n := range without(r.clients, r.servers...) {
		n.start()
	}
	return concurrently(r.clients, func(n *node) error {
		return eventually(ctx, func() error { return n.call(ctx, "list", "/locks").err() })
	})
}

func (r *run) createRoots(ctx context.Context) error {
	paths := append([]string{"/config", "/config/heartbeat", boundPath, "/locks"}, cacheRoots...)
	for _, path := range paths {
		if err := r.ensure(ctx, "open", path); err != nil {
			return fmt.Errorf("create %s: %w", path, err)
		}
	}
	return nil
}

// ensure creates znodes of one tier atomically, unless they exist.
func (r *run) ensure(ctx context.Context, mode string, paths ...string) error {
	return eventually(ctx, func() error {
		return r.observer.call(ctx, append([]string{"ensure", mode}, paths...)...).err()
	})
}

var crashPattern = regexp.MustCompile(`(?m)^(panic: |fatal error: |WARNING: DATA RACE).*`)

// checkCrashes reports the crashes that automatic restarts would otherwise hide.
func (r *run) checkCrashes() {
	for _, n := range r.nodes {
		log, err := os.ReadFile(n.logFile())
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			r.t.Error(err)
		}
		if line := crashPattern.Find(log); line != nil {
			r.t.Errorf("%s crashed: %s", n, line)
		}
	}
}

// checkHistory reports the first violation of each kind in each round, and returns all operations.
func (r *run) checkHistory() (all check.History) {
	for _, round := range r.rounds {
		history := check.History(round.history.snapshot())
		reported := make(map[string]bool)
		for _, v := range history.Check() {
			if !reported[v.Check] {
				reported[v.Check] = true
				r.t.Errorf("round %d: %v", round.number, v)
			}
			fmt.Fprintln(&r.violations, v)
		}
		all = append(all, history...)
	}
	if err := all.CheckProgress(); err != nil {
		r.t.Error(err)
	}
	r.checkShardProgress(all)
	return all
}

func (r *run) report(history check.History) {
	succeeded := make(map[check.Kind]int)
	var text []byte
	for _, op := range history {
		text = fmt.Appendln(text, op)
		if op.Status == check.OK {
			succeeded[op.Kind]++
		}
	}
	r.t.Logf("%+v: %d rounds in %.0fs, successful operations: %v",
		r.layout, len(r.rounds), r.now().Seconds(), succeeded)
	if !r.t.Failed() {
		return
	}
	schedule := strings.Join(r.events.snapshot(), "\n") + "\n"
	r.t.Logf("schedule:\n%slogs: %s\nrepeat with: -blackbox.runs=1 -blackbox.seed=%d -blackbox.topology=%s -blackbox.time=%v -blackbox.faults=%s",
		schedule, r.dir, r.seed, r.topology, *timeFlag, *faultsFlag)
	if err := errors.Join(
		os.WriteFile(filepath.Join(r.dir, "schedule.txt"), []byte(schedule), 0o600),
		os.WriteFile(filepath.Join(r.dir, "history.txt"), text, 0o600),
		os.WriteFile(filepath.Join(r.dir, "violations.txt"), r.violations.Bytes(), 0o600),
	); err != nil {
		r.t.Error(err)
	}
}
