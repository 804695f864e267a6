package rollout

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Tree is what this package needs of a *coord.Node or an *agent.Agent.
type Tree tiers.Provider

const recordsPath = tiers.OwnPath + "/rollouts"

func recordPath(name string) string { return recordsPath + "/" + name }

// State is how far a staged release is.
type State string

const (
	Gathering State = "gathering" // hosts tell whether they use the values
	Running   State = "running"   // some hosts have it
	Paused    State = "paused"    // waits for Resume, Withdraw or a conflicting write
	Released  State = "released"  // everybody has it
	Back      State = "back"      // nobody has it
)

// Ended tells that nothing will change any more.
func (s State) Ended() bool { return s == Released || s == Back }

// progresses reports whether the controller advances a release in this state.
func (s State) progresses() bool { return s == Gathering || s == Running }

// Record is a staged release, as the cluster remembers it.
type Record struct {
	Name    string `json:"name"`
	Message string `json:"message,omitempty"`
	By      string `json:"by,omitempty"` // who has begun it
	How
	State State  `json:"state"`
	Stage int    `json:"stage"` // the present one of Stages, or the last; -1: none has begun
	Why   string `json:"why"`   // it is in this state
	Log   []Step `json:"log"`   // what has happened, in order
	// Fleet is about how many hosts use the values.
	Fleet   int      `json:"fleet,omitempty"`
	Changes []Change `json:"changes"`
	// Before are the instances that were well when the stage began, by service.
	Before map[string]Instances `json:"before,omitempty"`

	ID      string `json:"id"` // of the Begin that made it
	version int32  // of its znode
}

// How says how a release goes through its stages.
type How struct {
	Stages []Stage `json:"stages"` // one after another. Everybody follows the last
	// For is how long the hosts of a stage must do well before the next one. Default 5m.
	For time.Duration `json:"for_ns"`
	// While are conditions on metrics that programs name by config.WithMetric, like "errors<0.01".
	// A host with the release where one does not hold for three seconds sends it back.
	While []string `json:"while,omitempty"`
	// Services are paths of services whose instances show how hosts do. Without any, only programs
	// say that: by a metric, by one that can't read a value, or see config.WithHealth.
	Services []string `json:"services,omitempty"`
}

// Change is what the release does with one path.
type Change struct {
	Path    string `json:"path"`
	Deleted bool   `json:"deleted,omitempty"`
	// Protected: not everybody may write the path.
	Protected bool  `json:"protected,omitempty"`
	Base      int64 `json:"base"` // the version that it was made for
}

// Step is something that has happened.
type Step struct {
	Time time.Time `json:"time"` // by the clock of the member that led, or of who did it
	What string    `json:"what"`
}

// maxSteps bounds Record.Log. The first ones stay.
const maxSteps = 50

// is notes a new state, and why.
func (r *Record) is(s State, why string) {
	r.State, r.Why = s, why
	r.Log = slices.Clone(r.Log)
	if len(r.Log) >= maxSteps {
		r.Log = slices.Delete(r.Log, maxSteps/2, maxSteps/2+1)
	}
	r.Log = append(r.Log, Step{time.Now().UTC().Truncate(time.Millisecond), why})
}

// ErrNoRollout: the cluster knows no staged release of the name.
var ErrNoRollout = errors.New("there was no staged release of this name")

// Get returns the record of a staged release. Errors: ErrNoRollout; those of Tier.Read.
func Get(ctx context.Context, t Tree, name string) (Record, error) {
	return read(ctx, t.Tier(), name, true)
}

func read(ctx context.Context, t tiers.Tier, name string, fresh bool) (r Record, err error) {
	if name == "" || strings.Contains(name, "/") {
		return r, fmt.Errorf("release %q: %w", name, ErrNoRollout)
	}
	v, err := t.Read(ctx, tiers.Query{Path: recordPath(name), Want: tiers.WantData, Fresh: fresh})
	if errors.Is(err, tiers.ErrNoNode) {
		err = ErrNoRollout
	}
	if err == nil {
		r, err = decode(name, v.Data, &v.Stat)
	}
	if err != nil {
		return r, fmt.Errorf("staged release %s: %w", name, err)
	}
	return r, nil
}

var errMalformed = errors.New("malformed record")

// decode parses the record of the named release and checks the invariants that its users rely on.
func decode(name string, text []byte, stat *tiers.Stat) (r Record, err error) {
	if err := json.Unmarshal(text, &r); err != nil {
		return Record{}, fmt.Errorf("%w: %w", errMalformed, err)
	}
	switch {
	case r.Name != name:
		err = errors.New("the name does not match the znode")
	case !r.State.progresses() && !r.State.Ended() && r.State != Paused:
		err = errors.New("unknown state")
	case r.Stage < -1 || r.Stage >= len(r.Stages), r.State == Running && r.Stage < 0,
		r.State == Gathering && r.Stage >= 0:
		err = fmt.Errorf("invalid stage %d", r.Stage)
	default:
		err = r.check()
	}
	if err != nil {
		return Record{}, fmt.Errorf("%w: %w", errMalformed, err)
	}
	r.version = stat.Version
	return r, nil
}

// List returns the records of the staged releases, newest first. It skips records that are
// malformed or that the caller may not read; Get returns the error for such a record.
func List(ctx context.Context, t Tree) (all []Record, err error) {
	if err = tiers.Sync(ctx, t.Tier(), recordsPath); err == nil {
		all, err = readRecords(ctx, t.Tier(), true)
	}
	if err != nil {
		return nil, fmt.Errorf("read the staged releases: %w", err)
	}
	slices.SortFunc(all, func(a, b Record) int { return b.Begun().Compare(a.Begun()) })
	return all, nil
}

func readRecords(ctx context.Context, t tiers.Tier, fresh bool) ([]Record, error) {
	names, err := listChildren(ctx, t, recordsPath)
	if err != nil {
		return nil, err
	}
	all := make([]Record, len(names))
	err = steps.Each(len(names), func(i int) (err error) {
		all[i], err = read(ctx, t, names[i], fresh)
		if errors.Is(err, ErrNoRollout) || errors.Is(err, errMalformed) ||
			errors.Is(err, tiers.ErrNoAuth) {
			return nil
		}
		return err
	})
	return slices.DeleteFunc(all, func(r Record) bool { return r.Name == "" }), err
}

// Begun is when Begin made the release.
func (r *Record) Begun() time.Time {
	if len(r.Log) == 0 {
		return time.Time{}
	}
	return r.Log[0].Time
}

// Follow yields the record as it is, and after each change, until the release has ended, ctx ends
// or the loop is left. An error comes last.
func Follow(ctx context.Context, t Tree, name string) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if _, err := Get(ctx, t, name); err != nil {
			yield(Record{}, err)
			return
		}
		for event, err := range data.Watch(ctx, t, recordPath(name)) {
			switch {
			case err == nil && event.Kind == data.Deleted:
				err = fmt.Errorf("staged release %s: %w", name, ErrNoRollout)
			case err == nil && event.Kind != data.Present:
				continue
			}
			r := Record{}
			if err == nil {
				r, err = decode(name, event.Value, &event.Stat)
			}
			if !yield(r, err) || err != nil || r.State.Ended() {
				return
			}
		}
	}
}

// plan is the plan with the version of its znode.
type plan struct {
	stage.Plan
	version   int32
	zxid      tiers.Zxid
	malformed error // non-nil if parts of the znode were skipped
}

func readPlan(ctx context.Context, t tiers.Tier, fresh bool) (p plan, err error) {
	v, err := t.Read(ctx, tiers.Query{Path: stage.PlanPath, Want: tiers.WantData, Fresh: fresh})
	if errors.Is(err, tiers.ErrNoNode) {
		return p, nil
	}
	if err != nil {
		return p, fmt.Errorf("read the plan of the staged releases: %w", err)
	}
	p.Plan, p.malformed = stage.ParsePlan(v.Data)
	p.version, p.zxid = v.Stat.Version, v.Stat.Mzxid
	return p, nil
}

// set is the op that replaces the plan.
func (p *plan) set() (tiers.Op, error) {
	text, err := p.Data()
	if err == nil && len(text) > maxPlan {
		err = fmt.Errorf("%w: the paths and hosts of all staged releases take %d bytes, and %d "+
			"are the limit: wait until one has ended", tiers.ErrTooLarge, len(text), maxPlan)
	}
	return tiers.Op{Kind: tiers.OpSetData, Path: stage.PlanPath, Data: text, Version: p.version},
		err
}

// maxPlan bounds what every program that binds a value is told.
const maxPlan = 256 << 10

// set is the op that replaces the record.
func (r *Record) set() (tiers.Op, error) {
	text, err := json.Marshal(r)
	return tiers.Op{Kind: tiers.OpSetData, Path: recordPath(r.Name), Data: text,
			Version: r.version},
		err
}

// ops change the record and the plan together, if nobody else has changed one of them.
func ops(r *Record, p *plan) ([]tiers.Op, error) {
	a, err1 := r.set()
	b, err2 := p.set()
	return []tiers.Op{a, b}, errors.Join(err1, err2)
}

// change has f change a record and what the plan says of it, in the latest state. An error of f is
// returned, and then nothing changes.
func change(
	ctx context.Context, t Tree, name string, f func(*Record, *stage.Release) error,
) (Record, error) {
	var backoff retry.Backoff
	for {
		r, err := Get(ctx, t, name)
		if err != nil {
			return r, err
		}
		p, err := readPlan(ctx, t.Tier(), true)
		if err != nil {
			return r, err
		}
		in := p.Get(name)
		if in == nil {
			in = new(stage.Release) // it has ended
		}
		if err := f(&r, in); err != nil {
			return r, fmt.Errorf("staged release %s: %w", name, err)
		}
		err = commit(ctx, t.Tier(), &r, &p)
		if !errors.Is(err, tiers.ErrBadVersion) {
			return r, err
		}
		if err := backoff.Wait(ctx); err != nil {
			return r, fmt.Errorf("staged release %s: others change it all the time: %w", name, err)
		}
	}
}

// commit writes a record with its plan. If the release has gone back, its values go. Errors:
// tiers.ErrBadVersion if somebody else was faster.
func commit(ctx context.Context, t tiers.Tier, r *Record, p *plan) error {
	all, err := ops(r, p)
	if err != nil {
		return err
	}
	if r.State == Back {
		values, err := r.dropValues(ctx, t)
		if err != nil {
			return fmt.Errorf("staged release %s: %w", r.Name, err)
		}
		all = append(all, values...)
	}
	if _, err := tiers.Do(ctx, t, tiers.Txn{Ops: all}); err != nil {
		return fmt.Errorf("staged release %s: %w", r.Name, err)
	}
	return nil
}

// dropValues are the ops that delete the new values, as far as they are there.
func (r *Record) dropValues(ctx context.Context, t tiers.Tier) (all []tiers.Op, err error) {
	top := stage.ValuesPath + "/" + r.Name
	v, err := t.Read(ctx, tiers.Query{Path: top, Want: tiers.WantChildren, Fresh: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return nil, nil
	}
	remove := func(path string) {
		all = append(all, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
	}
	for _, name := range v.Children {
		remove(top + "/" + name)
	}
	remove(top)
	return all, err
}
