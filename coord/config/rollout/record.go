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
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Tree provides access to the znode tree. *coord.Node and *agent.Agent implement it.
type Tree tiers.Provider

const recordsPath = stage.RolloutsPath

func recordPath(name string) string { return recordsPath + "/" + name }

// State is the progress of a staged release.
type State string

const (
	Gathering State = "gathering" // collecting reports from hosts that use the values
	Running   State = "running"   // a stage is running on its canaries
	Paused    State = "paused"    // waiting for Resume, Withdraw or a conflicting write
	Released  State = "released"  // applied to all hosts
	Back      State = "back"      // rolled back on all hosts
)

// Ended reports whether s is a final state.
func (s State) Ended() bool { return s == Released || s == Back }

// progresses reports whether a rollout in this state moves on by itself, because it is neither
// paused nor finished.
func (s State) progresses() bool { return s == Gathering || s == Running }

// Record is the stored status and history of a staged release.
type Record struct {
	Name    string `json:"name"`
	Message string `json:"message,omitempty"`
	By      string `json:"by,omitempty"` // who started the release
	How
	State State  `json:"state"`
	Stage int    `json:"stage"` // index of the current or last stage; -1 before the first
	Why   string `json:"why"`   // the reason for the current state
	Log   []Step `json:"log"`   // events, oldest first
	// Fleet is the estimated number of hosts that use the values that the release changes.
	Fleet   int      `json:"fleet,omitempty"`
	Changes []Change `json:"changes"`
	// Before holds the instances of each monitored service that were healthy when the stage began,
	// by service path.
	Before map[string]Instances `json:"before,omitempty"`

	ID      string `json:"id"` // random ID of the Begin call that created the record
	version int32  // version of the record's znode
}

// How specifies the stages of a rollout and the conditions for promoting them.
type How struct {
	Stages []Stage `json:"stages"` // run in order; all remaining hosts follow the last
	// For is the bake time: how long the canaries of each stage must stay healthy before the next
	// stage starts. The default is 5 minutes.
	For time.Duration `json:"for_ns"`
	// While lists conditions on metrics registered with config.WithMetric, such as "errors<0.01".
	// The release is rolled back if a condition is violated on a canary for three seconds.
	While []string `json:"while,omitempty"`
	// Services lists the paths of discovery services whose instance health is monitored. If it is
	// empty, only applications report failures: through metrics, decoding errors or
	// config.WithHealth.
	Services []string `json:"services,omitempty"`
}

// Change describes how a staged release changes one path.
type Change struct {
	Path    string `json:"path"`
	Deleted bool   `json:"deleted,omitempty"`
	// Protected is true if an ACL restricts who may write or create the path.
	Protected bool  `json:"protected,omitempty"`
	Base      int64 `json:"base"` // the version that the change replaces
}

// Step is an entry in the log of a staged release.
type Step struct {
	Time time.Time `json:"time"` // by the clock of the leader or of the client that acted
	What string    `json:"what"`
}

// maxSteps limits the length of Record.Log. Entries are dropped from the middle.
const maxSteps = 50

// setState changes the state and appends the reason to the log.
func (r *Record) setState(s State, reason string) {
	r.State, r.Why = s, reason
	r.Log = slices.Clone(r.Log)
	if len(r.Log) >= maxSteps {
		r.Log = slices.Delete(r.Log, maxSteps/2, maxSteps/2+1)
	}
	r.Log = append(r.Log, Step{time.Now().UTC().Truncate(time.Millisecond), reason})
}

// ErrNoRollout indicates that there is no staged release with the given name.
var ErrNoRollout = ctxerr.NewResult("no such staged release")

// Get returns the record of the named staged release, or [ErrNoRollout] if there is none.
func Get(ctx context.Context, t Tree, name string) (Record, error) {
	return read(ctx, t.Tier(), name, true)
}

func read(ctx context.Context, t tiers.Tier, name string, fresh bool) (r Record, err error) {
	if !tiers.ValidPath(recordPath(name)) || strings.Contains(name, "/") {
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

// decode parses and validates the stored Record of the named rollout.
func decode(name string, text []byte, stat *tiers.Stat) (r Record, err error) {
	if err := json.Unmarshal(text, &r); err != nil {
		return Record{}, fmt.Errorf("%w: %w", errMalformed, err)
	}
	switch {
	case r.Name != name:
		err = errors.New("the name in the release record differs from the name of its znode")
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

// Begun returns the time at which the staged release was started.
func (r *Record) Begun() time.Time {
	if len(r.Log) == 0 {
		return time.Time{}
	}
	return r.Log[0].Time
}

// Follow yields the current [Record] of a rollout and then each update, until the rollout ends, ctx
// is done or the caller breaks out of the loop. An error ends the iteration.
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

// plan is the rollout plan, which lists the staged releases, together with the version of its
// znode.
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

// set returns the compare-and-set operation that stores the list of active rollouts.
func (p *plan) set() (tiers.Op, error) {
	text, err := p.Data()
	if err == nil && len(text) > maxPlan {
		err = fmt.Errorf("%w: the rollout plan would have %d bytes, and the limit is %d: wait for another staged release to finish", tiers.ErrTooLarge, len(text), maxPlan)
	}
	return tiers.Op{Kind: tiers.OpSetData, Path: stage.PlanPath, Data: text, Version: p.version},
		err
}

// maxPlan limits the encoded list of active rollouts, in bytes, because every application that uses
// config.Bind receives it.
const maxPlan = 256 << 10

// set returns the compare-and-set operation that stores the rollout's Record.
func (r *Record) set() (tiers.Op, error) {
	text, err := json.Marshal(r)
	return tiers.Op{Kind: tiers.OpSetData, Path: recordPath(r.Name), Data: text,
			Version: r.version},
		err
}

// ops returns the compare-and-set operations that store a rollout's Record and the list of active
// rollouts.
func ops(r *Record, p *plan) ([]tiers.Op, error) {
	a, err1 := r.set()
	b, err2 := p.set()
	return []tiers.Op{a, b}, errors.Join(err1, err2)
}

// change calls f to modify a rollout's latest Record and its entry in the list of active rollouts.
// It commits the result, retrying after conflicts. If f returns an error, nothing is written.
func change(
	ctx context.Context, t Tree, name string, f func(*Record, *stage.Release) error,
) (_ Record, err error) {
	var attempts retry.Attempts
	defer func() { err = attempts.Explain(ctx, err) }()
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
			in = new(stage.Release) // the release has ended and left the plan
		}
		if err := f(&r, in); err != nil {
			return r, fmt.Errorf("staged release %s: %w", name, err)
		}
		err = commit(ctx, t.Tier(), &r, &p)
		if !errors.Is(err, tiers.ErrBadVersion) {
			return r, err
		}
		if err := attempts.Wait(ctx, retry.ErrConflict); err != nil {
			return r, fmt.Errorf("staged release %s: %w", name, err)
		}
	}
}

// commit writes a rollout's Record and the list of active rollouts atomically. For a release that
// was rolled back, it also deletes the values that the canaries used. It returns
// tiers.ErrBadVersion if either znode was modified concurrently.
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
	if err := steps.Apply(ctx, t, all...); err != nil {
		return fmt.Errorf("staged release %s: %w", r.Name, err)
	}
	return nil
}

// dropValues returns the operations that delete the znodes that still hold the release's new values
// for canaries.
func (r *Record) dropValues(ctx context.Context, t tiers.Tier) (all []tiers.Op, err error) {
	top := stage.ValuesPath + "/" + r.Name
	v, err := t.Read(ctx, tiers.Query{Path: top, Want: tiers.WantChildren, Fresh: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return nil, nil
	}
	for _, name := range v.Children {
		all = append(all, steps.Delete(top+"/"+name))
	}
	return append(all, steps.Delete(top)), err
}
