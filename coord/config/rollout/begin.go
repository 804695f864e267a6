package rollout

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

var (
	// ErrBusy: another staged release changes one of the paths, and has not ended.
	ErrBusy = errors.New("another staged release changes it: end that first")
	// ErrProtected: an access control list protects the value, and who stages it may not write it.
	ErrProtected = errors.New("an access control list protects it")
	// ErrLevel: the cluster does not know staged releases yet.
	ErrLevel = errors.New("staged releases need level 1 of the cluster: see strata upgrade")
)

const (
	defaultFor = 5 * time.Minute
	minFor     = time.Second
	maxStages  = 100
	// maxMetrics is how many conditions a release may have.
	maxMetrics = 10
	// maxActive bounds the staged releases that have not ended.
	maxActive = 20
	// keptRecords is how many the cluster remembers: the latest.
	keptRecords = 200
)

func (h *How) check() error {
	if h.For == 0 {
		h.For = defaultFor
	}
	switch {
	case len(h.Stages) == 0:
		return fmt.Errorf("%w: there is no stage: want some, like 10%%", tiers.ErrBadArguments)
	case len(h.Stages) > maxStages:
		return fmt.Errorf("%w: %d stages: there are at most %d", tiers.ErrBadArguments,
			len(h.Stages), maxStages)
	case h.For < minFor:
		return fmt.Errorf("%w: a stage of %v: want at least %v", tiers.ErrBadArguments, h.For,
			minFor)
	}
	for i, s := range h.Stages {
		if _, err := ParseStage(s.String()); err != nil || s.Percent < 0 || s.Percent > 100 {
			return fmt.Errorf("%w: stage %d: want a share like 10%%, names of hosts, or labels",
				tiers.ErrBadArguments, i+1)
		}
	}
	if len(h.While) > maxMetrics {
		return fmt.Errorf("%w: %d conditions on metrics: there are at most %d",
			tiers.ErrBadArguments, len(h.While), maxMetrics)
	}
	if _, err := h.conditions(); err != nil {
		return fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	for _, path := range h.Services {
		if err := steps.CheckPath(path); err != nil {
			return fmt.Errorf("service %q: want a path like /services/api: %w", path, err)
		}
	}
	return nil
}

// conditions are those of While.
func (h *How) conditions() (all []stage.Condition, err error) {
	for _, text := range h.While {
		c, err := stage.ParseCondition(text)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// Begin gives a release to the hosts of its first stage, within seconds, and then to the others as
// How says. It returns when the release has begun.
//
// Errors: what is wrong with r or how; those of release.Prepare; release.ErrNothing and
// release.ErrNameTaken; ErrBusy; ErrProtected; ErrLevel; for a value that a rule refuses a
// *tiers.ValueError; tiers.ErrTooLarge. Then nothing was done. After tiers.ErrUnknownOutcome, Get
// tells whether it has begun.
func Begin(ctx context.Context, t Tree, r release.Release, how How) (Record, error) {
	if err := how.check(); err != nil {
		return Record{}, fmt.Errorf("release %s: %w", r.Name, err)
	}
	p, own, err := prepare(ctx, t, r)
	if err != nil {
		return Record{}, err
	}
	record := recordOf(p, how, own)
	err = record.begin(ctx, t, p)
	if errors.Is(err, tiers.ErrTooLarge) {
		if err = p.Pack(ctx, err); err == nil {
			err = record.begin(ctx, t, p)
		}
	}
	if err != nil {
		return Record{}, fmt.Errorf("release %s: %w", r.Name, err)
	}
	prune(ctx, t)
	return Get(ctx, t, r.Name)
}

// Prepare looks what a release would change, like release.Prepare, and whether it can be staged. It
// changes nothing.
func Prepare(ctx context.Context, t Tree, r release.Release) (*release.Plan, error) {
	p, _, err := prepare(ctx, t, r)
	return p, err
}

// prepare is Prepare, and tells which steps change a protected value.
func prepare(ctx context.Context, t Tree, r release.Release) (*release.Plan, []bool, error) {
	p, err := release.Prepare(ctx, t, r)
	if err != nil {
		return nil, nil, err
	}
	fail := func(err error) (*release.Plan, []bool, error) {
		return nil, nil, fmt.Errorf("release %s: %w", r.Name, err)
	}
	if err := waitForLevel(ctx, t); err != nil {
		return fail(err)
	}
	if p.Changes() == 0 {
		return fail(release.ErrNothing)
	}
	if err := checkDeletions(ctx, t.Tier(), p); err != nil {
		return fail(err)
	}
	known, err := rules.Load(ctx, t)
	if err != nil {
		return fail(err)
	}
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Same() || s.Delete || !s.Exists && len(s.Value) == 0 {
			continue
		}
		if err := known.Check(s.Path, s.Value); err != nil {
			return fail(fmt.Errorf("%s: %w", s.Path, err))
		}
	}
	own, err := protected(ctx, t, p)
	if err != nil {
		return fail(err)
	}
	if _, err := release.Get(ctx, t, r.Name); err == nil {
		return fail(release.ErrNameTaken)
	} else if !errors.Is(err, release.ErrNoRelease) {
		return nil, nil, err
	}
	return p, own, nil
}

// youngFor is how long a new cluster may take until it has all of its routes.
const youngFor = 3 * time.Second

// waitForLevel returns ErrLevel if the cluster knows no staged releases, and does not learn it
// soon.
func waitForLevel(ctx context.Context, t Tree) error {
	var backoff retry.Backoff
	for begun := time.Now(); t.Tier().Contract(stage.PlanPath).Linearizable; {
		if time.Since(begun) > youngFor {
			return ErrLevel
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

func recordOf(p *release.Plan, how How, own []bool) *Record {
	r := &Record{ID: rand.Text(), Name: p.Name, Message: p.Message, How: how, Stage: -1}
	for _, id := range p.As {
		if id.Scheme == "tag" {
			r.By = id.ID
		}
	}
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Same() {
			continue
		}
		c := Change{s.Path, s.Delete, own[i], s.Before.Number}
		if c.Protected {
			c.Base++ // begin writes the present value again
		}
		r.Changes = append(r.Changes, c)
	}
	why := "begun"
	if r.By != "" {
		why += " by " + r.By
	}
	r.is(Gathering, why)
	return r
}

// begin writes the record, the new values, and the plan.
func (r *Record) begin(ctx context.Context, t Tree, p *release.Plan) error {
	tier := t.Tier()
	for _, path := range []string{recordsPath, stage.ValuesPath, stage.ReportsPath,
		stage.PlanPath} {
		if err := steps.MakeAll(ctx, tier, path); err != nil {
			return err
		}
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	var all []tiers.Op
	create := func(path string, data []byte, list []tiers.ACL) {
		all = append(all, tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data,
			Mode: tiers.Persistent, ACL: list})
	}
	create(recordPath(r.Name), text, tiers.OpenACL) // first: it tells whether the txn was applied
	create(stage.ReportsPath+"/"+r.Name, nil, tiers.OpenACL)
	create(stage.ValuesPath+"/"+r.Name, nil, tiers.OpenACL)
	for _, c := range r.Changes {
		s := &p.Steps[slices.IndexFunc(p.Steps, func(s release.Step) bool {
			return s.Path == c.Path
		})]
		all = append(all, large.Needs(c.Path, s.Value)...)
		switch to := stage.ValuePath(r.Name, c.Path); {
		case c.Protected:
			create(to, s.Value, closed())
			all = append(all, s.Again())
		case !s.Exists:
			create(to, s.Value, s.ACL) // promotion copies this ACL to the new znode
		case !c.Deleted:
			create(to, s.Value, tiers.OpenACL)
		}
	}
	entry, err := r.newEntry(ctx, tier, p)
	if err != nil {
		return err
	}
	var backoff retry.Backoff
	for {
		set, err := r.enter(ctx, tier, entry)
		if err != nil {
			return err
		}
		_, err = tiers.Do(ctx, tier, tiers.Txn{Caller: p.As, Ops: append(slices.Clone(all), set),
			Note: "release " + r.Name + ", for some hosts first: no change yet"})
		switch {
		case errors.Is(err, tiers.ErrNodeExists):
			there, err := Get(ctx, t, r.Name)
			if err == nil && there.ID != r.ID {
				err = release.ErrNameTaken
			}
			return err
		case errors.Is(err, tiers.ErrBadVersion):
			if changed := unchanged(ctx, t, p); changed != nil {
				return changed
			}
		case errors.Is(err, tiers.ErrUnknownOutcome):
		default:
			return err
		}
		if waiting := backoff.Wait(ctx); waiting != nil {
			return err
		}
	}
}

// unchanged returns a *release.ChangedError if somebody has changed a value since p was made.
func unchanged(ctx context.Context, t Tree, p *release.Plan) error {
	r := p.Release
	r.Changes = slices.Clone(r.Changes)
	for i := range r.Changes {
		r.Changes[i].Base = &p.Steps[i].Before.Number
	}
	_, err := release.Prepare(ctx, t, r)
	return err
}

// newEntry returns the initial plan entry of the release.
func (r *Record) newEntry(
	ctx context.Context, t tiers.Tier, p *release.Plan,
) (in stage.Release, err error) {
	in = stage.Release{Name: r.Name, Tells: stage.Audience{Below: firstShare}}
	for _, s := range r.Stages {
		in.Tells = in.Tells.With(stage.Audience{Hosts: s.Hosts, Labels: s.Labels})
	}
	byPath := make(map[string]*release.Step)
	for i := range p.Steps {
		byPath[p.Steps[i].Path] = &p.Steps[i]
	}
	for _, c := range r.Changes {
		s := byPath[c.Path]
		in.Changes = append(in.Changes,
			stage.Change{Path: c.Path, Deleted: c.Deleted, Created: !s.Exists})
		in.Private = in.Private || !s.Exists && !slices.Equal(s.ACL, tiers.OpenACL)
	}
	in.Private = !in.IsPublic(ctx, t)
	in.While, err = r.conditions()
	return in, err
}

// enter returns the op that adds in to the current plan.
func (r *Record) enter(
	ctx context.Context, t tiers.Tier, in stage.Release,
) (op tiers.Op, err error) {
	p, err := readPlan(ctx, t, true)
	if err != nil {
		return op, err
	}
	active := 0
	for _, other := range p.Releases {
		if other.State != stage.Staged || other.Name == r.Name {
			continue
		}
		if active++; active >= maxActive {
			return op, fmt.Errorf("%w: there are %d staged releases already", ErrBusy, active)
		}
		for _, c := range other.Changes {
			if slices.ContainsFunc(r.Changes, func(own Change) bool { return own.Path == c.Path }) {
				return op, fmt.Errorf("%s: %w: %s", c.Path, ErrBusy, other.Name)
			}
		}
	}
	p.Releases = slices.DeleteFunc(p.Releases, func(x stage.Release) bool {
		return x.Name == r.Name
	})
	p.Releases = append(p.Releases, in)
	return p.set()
}

// prune forgets the oldest records that have ended, when there are many. What fails is done at the
// next one.
func prune(ctx context.Context, t Tree) {
	names, err := data.Children(ctx, t, recordsPath)
	if err != nil || len(names) <= keptRecords+keptRecords/10 {
		return
	}
	all, err := List(ctx, t)
	if err != nil {
		return
	}
	for _, r := range all[min(keptRecords, len(all)):] {
		if r.State.Ended() {
			_ = data.Delete(ctx, t, recordPath(r.Name))
		}
	}
}

// Pause stops a release where it is: who has it keeps it, and nobody else gets it.
func Pause(ctx context.Context, t Tree, name, who string) (Record, error) {
	return change(ctx, t, name, func(r *Record, _ *stage.Release) error {
		if !r.State.progresses() {
			return r.wrong("paused")
		}
		r.is(Paused, said("paused", who, ""))
		return nil
	})
}

// Resume goes on with a release that is paused, at the beginning of its present stage.
func Resume(ctx context.Context, t Tree, name, who string) (Record, error) {
	return change(ctx, t, name, func(r *Record, _ *stage.Release) error {
		if r.State != Paused {
			return r.wrong("resumed")
		}
		s := Running
		if r.Stage < 0 {
			s = Gathering
		}
		r.Before = nil // it may be long ago
		r.is(s, said("resumed", who, ""))
		return nil
	})
}

// Withdraw ends a release that not everybody has: all hosts go back to the former values. One that
// everybody has is taken back by release.Undo.
func Withdraw(ctx context.Context, t Tree, name, who, why string) (Record, error) {
	return change(ctx, t, name, func(r *Record, in *stage.Release) error {
		if r.State.Ended() {
			return r.wrong("withdrawn")
		}
		r.back(in, said("withdrawn", who, why))
		return nil
	})
}

// back ends the release with the former values.
func (r *Record) back(in *stage.Release, why string) {
	r.is(Back, why)
	r.Before = nil
	in.State, in.Has = stage.Back, stage.Audience{}
}

// ErrState: what was asked for does not go with the state of the release.
var ErrState = errors.New("it can't be")

func (r *Record) wrong(what string) error {
	return fmt.Errorf("%w %s: it is %s: %s", ErrState, what, r.State, r.Why)
}

func said(what, who, why string) string {
	if who != "" {
		what += " by " + who
	}
	if why != "" {
		what += ": " + why
	}
	return strings.ToValidUTF8(what, "?")
}
