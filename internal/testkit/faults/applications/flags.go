package applications

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
)

const (
	bindTimeout     = time.Second
	snapshotTimeout = 10 * time.Second
	bakeTime        = time.Second
	// stagedEvery is the number of releases per rollout, which takes many seconds.
	stagedEvery = 4
)

// flags binds three values through a config.Group in each process, while the processes take turns
// to apply releases, roll them out in stages, and roll them back. Every snapshot must hold one
// release completely.
//
// Each release writes the same setting to the first two values. Every second one also creates the
// third, and is rolled back before the next, so that setting determines all three.
type flags struct {
	env   *Env
	paths [3]string

	mu        sync.Mutex
	operating bool // a process has the operator's turn
	last      int  // the number of the latest release that was attempted
	changes   int  // the completed releases and rollbacks
	finishing bool
	final     *setting           // the stored setting, once nothing will change it
	seen      map[string]setting // the latest snapshot of each running process
}

// setting is the document of each value. Its zero value is the default.
type setting struct {
	Release int
	Feature bool // the release has created the third value
}

// values returns the three values that belong to s.
func (s setting) values() [3]setting {
	if s.Feature {
		return [3]setting{s, s, s}
	}
	return [3]setting{s, s}
}

func newFlags(env *Env) *flags {
	// Only the readonly route keeps the history that a rollback needs. With a dash, an agent caches
	// each value as a subtree of its own.
	prefix := "/config/" + env.Name + "-flags" + []string{"/", "-"}[env.intN(2)]
	return &flags{
		env: env, paths: [3]string{prefix + "limits", prefix + "timeouts", prefix + "feature"},
		last: 1, seen: make(map[string]setting),
	}
}

func (f *flags) String() string { return "the group of " + f.paths[0] }

func (f *flags) releaseName(n int) string { return fmt.Sprint(f.env.Name, "-", n) }

// newRelease returns the release that stores s.
func (f *flags) newRelease(s setting) release.Release {
	document := fmt.Appendf(nil, `{"Release": %d, "Feature": %t}`, s.Release, s.Feature)
	r := release.Release{Name: f.releaseName(s.Release)}
	for i, value := range s.values() {
		if value == s {
			r.Changes = append(r.Changes, release.Change{Path: f.paths[i], Value: document})
		}
	}
	return r
}

// Setup applies the first release, except in an empty Env, where the processes bind their defaults.
func (f *flags) Setup(ctx context.Context, c Client) error {
	if f.env.Empty {
		return nil
	}
	plan, err := release.Prepare(ctx, c, f.newRelease(setting{Release: 1}))
	if err == nil {
		_, err = plan.Apply(ctx)
	}
	return err
}

func (f *flags) Run(ctx context.Context, p Process) {
	group := config.NewGroup(config.On(p, config.Host{Name: p.Name}))
	var values [3]*config.Value[setting]
	for i, path := range f.paths {
		bindCtx, cancel := context.WithTimeout(ctx, bindTimeout)
		value, err := config.Bind(bindCtx, group, path, config.JSON, config.WithDefault(setting{}))
		cancel()
		if f.env.failed(ctx, p, "bind "+path, err) {
			return
		}
		defer value.Close()
		values[i] = value
	}
	f.publish(p, setting{Release: -1})
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.seen, p.Name)
	}()
	if p.SavedCache {
		if err := f.checkSnapshot(ctx, p, group, values); err != nil {
			f.env.Violation("%s: %v has no snapshot from the saved cache: %v", p.Name, f, err)
		}
		f.env.Count(offlineSnapshots, 1)
	}
	var operator sync.WaitGroup
	defer operator.Wait()
	operator.Go(func() {
		for ; ctx.Err() == nil; f.env.pause(ctx) {
			f.env.failed(ctx, p, "change "+f.String(), f.operate(ctx, p))
		}
	})
	for ; ctx.Err() == nil; f.env.pause(ctx) {
		f.env.failed(ctx, p, "snapshot of "+f.String(), f.checkSnapshot(ctx, p, group, values))
	}
}

func (f *flags) checkSnapshot(
	ctx context.Context, p Process, group *config.Group, values [3]*config.Value[setting],
) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	snapshot, err := group.Snapshot(ctx)
	if err != nil {
		return err
	}
	got := [3]setting{values[0].In(snapshot), values[1].In(snapshot), values[2].In(snapshot)}
	if f.publish(p, got[0]) {
		f.env.Count(snapshots, 1)
	}
	if want := got[0].values(); got != want {
		f.env.Violation("%s: a snapshot of %v is %+v, want %+v", p.Name, f, got, want)
	}
	return nil
}

// publish records the setting that a process uses, and reports whether it has changed.
func (f *flags) publish(p Process, s setting) (changed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	changed = f.seen[p.Name] != s
	f.seen[p.Name] = s
	return changed
}

// operate makes the next change, unless it is another process's turn. After a fault, an earlier
// turn's rollout can still be running, and the change then conflicts with it.
func (f *flags) operate(ctx context.Context, p Process) error {
	f.mu.Lock()
	busy, finishing := f.operating || f.final != nil, f.finishing
	if !busy {
		f.operating = true
		f.last++
	}
	next := setting{Release: f.last, Feature: f.env.intN(2) == 0}
	f.mu.Unlock()
	if busy {
		return nil
	}
	defer func() {
		f.env.pause(ctx) // lets the processes see some of the states
		f.mu.Lock()
		defer f.mu.Unlock()
		f.operating = false
	}()
	if finishing {
		return f.settle(ctx, p)
	}
	subject, err := f.change(ctx, p, next)
	if err != nil {
		return err
	}
	f.env.Count(subject, 1)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	return nil
}

// change rolls back the current release or replaces it with next. It returns the subject to count.
func (f *flags) change(ctx context.Context, p Process, next setting) (subject string, err error) {
	plan, err := release.Prepare(ctx, p, f.newRelease(next))
	if err != nil {
		return "", err
	}
	current := parseSetting(plan.Steps[0].Was)
	switch {
	case current.Feature || current.Release > 0 && f.env.intN(4) == 0:
		subject = rollbacks
		if plan, err = release.Undo(ctx, p, f.releaseName(current.Release)); err != nil {
			return "", err
		}
	case f.env.intN(stagedEvery) == 0:
		r := plan.Release
		r.Changes[0].Base = &plan.Steps[0].Before.Number // current is still the stored setting
		return f.rollOut(ctx, p, r)
	default:
		subject = releases
	}
	_, err = plan.Apply(ctx)
	return subject, err
}

// rollOut stages a release on half of the hosts, and either withdraws it there or lets it complete.
func (f *flags) rollOut(ctx context.Context, p Process, r release.Release) (string, error) {
	how := rollout.How{Stages: []rollout.Stage{{Percent: 50}}, For: bakeTime}
	if _, err := rollout.Begin(ctx, p, r, how); err != nil {
		return "", err
	}
	withdraw, subject := f.env.intN(2) == 0, withdrawnRollouts
	for record, err := range rollout.Follow(ctx, p, r.Name) {
		switch {
		case err != nil:
			return "", err
		case record.State == rollout.Released:
			subject = completedRollouts
		case record.State == rollout.Paused, record.State == rollout.Running && withdraw:
			f.env.pause(ctx)
			if err := withdrawRollout(ctx, p, r.Name); err != nil {
				return "", err
			}
		}
	}
	return subject, ctx.Err()
}

// withdrawRollout ends a rollout, unless it has ended already.
func withdrawRollout(ctx context.Context, p Process, name string) error {
	if _, err := rollout.Withdraw(ctx, p, name, p.Name, "test"); !errors.Is(err, rollout.ErrState) {
		return err
	}
	return nil
}

// settle withdraws the unfinished rollouts. If there is none, it records the final setting.
func (f *flags) settle(ctx context.Context, p Process) error {
	records, err := rollout.List(ctx, p)
	if err != nil {
		return err
	}
	unfinished := func(r rollout.Record) bool { return !r.State.Ended() }
	if i := slices.IndexFunc(records, unfinished); i >= 0 {
		return withdrawRollout(ctx, p, records[i].Name)
	}
	stored, err := f.read(ctx, p)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.final = &stored[0]
	return nil
}

// read returns the stored values, with a linearizable read.
func (f *flags) read(ctx context.Context, c Client) (stored [3]setting, err error) {
	txn := new(data.Txn)
	for _, path := range f.paths {
		txn.Get(path)
	}
	results, err := txn.Do(ctx, c)
	for i, result := range results {
		stored[i] = parseSetting(result.Value)
	}
	return stored, err
}

// parseSetting returns the default for a missing or invalid document.
func parseSetting(document []byte) (s setting) {
	_ = json.Unmarshal(document, &s)
	return s
}

func (f *flags) Progress() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changes
}

func (f *flags) Finish() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.finishing = true
	if f.final == nil {
		return false
	}
	for _, s := range f.seen {
		if s != *f.final {
			return false
		}
	}
	return true
}

func (f *flags) Check(ctx context.Context, c Client) error {
	stored, err := f.read(ctx, c)
	if want := stored[0].values(); err == nil && stored != want {
		f.env.Violation("%v ends at %+v, want %+v", f, stored, want)
	}
	return err
}
