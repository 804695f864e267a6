package rules

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/recipe/validation"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Tree provides access to the znode tree. *coord.Node and *agent.Agent implement it.
type Tree tiers.Provider

// Stored is a rule that is stored in the cluster, with its metadata.
type Stored struct {
	Prefix string
	Rule
	Changed time.Time
	// Enforced is true if every member enforces the rule. If it is false, a lagging member may
	// still accept invalid values; call Set again to complete the installation.
	Enforced bool
	// Malformed is set by [List] if the stored rule cannot be decoded. Members reject all values
	// that the rule covers until it is replaced or removed.
	Malformed bool
}

// BadValue identifies an existing value that violates a rule.
type BadValue struct {
	Path string
	Err  error // a *tiers.ValueError
}

// ErrValues indicates that a rule was not set because existing values violate it.
var ErrValues = ctxerr.NewResult("existing values violate the rule: correct them first")

// Option configures [Set].
type Option func(*options)

type options struct {
	keep, dryRun bool
	hidden       *int
}

// DryRun makes Set check the existing values without storing the rule.
func DryRun() Option { return func(o *options) { o.dryRun = true } }

// CountHidden makes Set store in n the number of znodes that it could not check because the caller
// may not read them. Their descendants are neither checked nor counted.
func CountHidden(n *int) Option { return func(o *options) { o.hidden = n } }

// KeepValues makes Set store the rule even if existing values violate it. Those values remain until
// they are next written.
func KeepValues() Option { return func(o *options) { o.keep = true } }

// propagationDelay is the time allowed for a new rule to reach all healthy members. After that,
// writes validated by a member without the rule are rejected.
const propagationDelay = 500 * time.Millisecond

// Set stores the rule for prefix, replacing any existing rule. It first checks the existing values.
// If any violate the rule, Set returns them with [ErrValues] and changes nothing. If the error is
// nil, every member enforces the rule, and bad lists the values that violate it nevertheless,
// because of [KeepValues] or a concurrent write.
//
// A new or changed rule is invalid if its schema refers to a file, or if compiling it would take
// too much work.
//
// Set also fails if the rule is invalid, with strata.ErrContract on eventual routes, with
// strata.ErrNoAuth unless the caller has admin permission on prefix and on every descendant that
// has children, and with the errors of data.Put. After strata.ErrUnknownOutcome, call Set again.
func Set(
	ctx context.Context, t Tree, prefix string, r Rule, opts ...Option,
) (bad []BadValue, err error) {
	o := options{hidden: new(int)}
	for _, f := range opts {
		f(&o)
	}
	record, err := r.encode()
	if err != nil {
		return nil, err
	}
	c, err := compileCandidate(ctx, t, prefix, r)
	if err != nil {
		return nil, err
	}

	bad, *o.hidden, err = checkExisting(ctx, t, prefix, c)
	switch {
	case err != nil:
		return nil, err
	case len(bad) > 0 && !o.keep:
		return bad, fmt.Errorf("rule for %s: %w", prefix, ErrValues)
	case o.dryRun:
		return bad, nil
	}
	stat, err := data.Put(ctx, apptier.As(t), rulepath.Of(prefix), record)
	if err == nil {
		err = enforce(ctx, t.Tier(), rulepath.Of(prefix), &stat)
	}
	if err != nil {
		return nil, fmt.Errorf("rule for %s: %w", prefix, err)
	}
	bad, *o.hidden, err = checkExisting(ctx, t, prefix, c)
	return bad, err
}

// enforce makes the cluster reject writes from lagging members that have not yet seen the given
// version of a rule. To mark that version as enforced, it creates and deletes a child of the rule's
// znode: a rule counts as enforced once the znode's Pzxid is later than its Mzxid.
func enforce(ctx context.Context, t tiers.Tier, path string, stat *tiers.Stat) error {
	if err := retry.Sleep(ctx, propagationDelay); err != nil {
		return err
	}
	child := path + "/known"
	_, err := steps.Swap(ctx, t, tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCheck, Path: path, Version: stat.Version},
		{Kind: tiers.OpCreate, Path: child, Mode: tiers.Persistent, ACL: tiers.OpenACL},
		steps.Delete(child),
	}}, steps.Unchanged(path, stat))
	if errors.Is(err, tiers.ErrBadVersion) || errors.Is(err, tiers.ErrNoNode) {
		return fmt.Errorf("another client modified the validation rule at the same time: %w", err)
	}
	return err
}

// compileCandidate compiles a rule as a member does when the rule is written: the restrictions on
// new rules do not apply if the same text is already stored.
func compileCandidate(ctx context.Context, t Tree, prefix string, r Rule) (*Checker, error) {
	c, refusal := validation.CompileNew(prefix, r.toInternal(), new(validation.Budget))
	if refusal == nil {
		return &Checker{*c}, nil
	}
	if record, err := r.encode(); err == nil && validation.OnlyIfNew(refusal) {
		current, _, err := data.Get(ctx, t, rulepath.Of(prefix))
		if err == nil && bytes.Equal(current, record) {
			return Compile(prefix, r)
		}
	}
	return nil, fmt.Errorf("rule for %s: %w", prefix, refusal)
}

// checkExisting returns the stored values that a rule would reject, and the number of znodes that
// the caller may not read.
func checkExisting(
	ctx context.Context, t Tree, prefix string, c *Checker,
) (bad []BadValue, hidden int, err error) {
	tier := t.Tier()
	contract, err := steps.AwaitContract(ctx, tier, prefix)
	if err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", prefix, err)
	}
	if !contract.ReplicatedZxids {
		return nil, 0, &tiers.ContractError{Tier: contract.Tier, Path: prefix,
			What: "a validation rule", Hint: "route the path to the readonly or the strong tier"}
	}
	if err := tiers.Sync(ctx, tier, prefix); err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", prefix, err)
	}
	for event, err := range data.Watch(ctx, t, prefix, data.Recursive()) {
		switch {
		case errors.Is(err, tiers.ErrNoAuth): // prefix itself is unreadable
			return nil, 1, nil
		case err != nil:
			return nil, 0, fmt.Errorf("read the values below %s: %w", prefix, err)
		case event.Kind == data.Complete:
			slices.SortFunc(bad, func(a, b BadValue) int { return strings.Compare(a.Path, b.Path) })
			return bad, event.Hidden, nil
		case event.Kind != data.Present, event.Stat.DataLength == 0,
			tiers.AtOrBelow(event.Path, "/zookeeper"),
			!tier.Contract(event.Path).ReplicatedZxids:
			continue
		}
		switch n := int(event.Stat.DataLength); {
		case n > MaxValue:
			err = validation.TooLarge(prefix, int64(n))
		case event.Value == nil:
			err = &tiers.ValueError{Reason: "the value is stored in chunks, so the validation rule cannot check it"}
		default:
			err = c.Check(event.Path, event.Value)
		}
		if err != nil {
			bad = append(bad, BadValue{event.Path, err})
		}
	}
	return nil, 0, ctxerr.Of(ctx)
}

// Get returns the rule stored for prefix. It fails with strata.ErrNoNode if there is none.
func Get(ctx context.Context, t Tree, prefix string) (Stored, error) {
	record, stat, err := data.Get(ctx, t, rulepath.Of(prefix))
	if err != nil {
		return Stored{}, fmt.Errorf("rule for %s: %w", prefix, err)
	}
	return stored(prefix, record, &stat)
}

func stored(prefix string, record []byte, stat *tiers.Stat) (s Stored, err error) {
	s = Stored{Prefix: prefix, Changed: time.UnixMilli(stat.Mtime),
		Enforced: stat.Pzxid > stat.Mzxid}
	if err := validation.Decode(record, &s.Rule); err != nil {
		return s, fmt.Errorf("rule for %s: %w", prefix, err)
	}
	return s, nil
}

// List returns all stored rules, sorted by prefix.
func List(ctx context.Context, t Tree) (all []Stored, err error) {
	var failures retry.Monitor
	for event, err := range data.Watch(failures.Attach(ctx), t, rulepath.Root) {
		switch {
		case err != nil:
			return nil, fmt.Errorf("read the validation rules: %w", err)
		case event.Kind == data.Complete:
			slices.SortFunc(all, func(a, b Stored) int {
				return strings.Compare(a.Prefix, b.Prefix)
			})
			return all, nil
		}
		prefix, ok := rulepath.Prefix(event.Path)
		if !ok || event.Kind != data.Present {
			continue
		}
		s, err := stored(prefix, event.Value, &event.Stat)
		if err != nil {
			s.Rule, s.Malformed = Rule{}, true
		}
		all = append(all, s)
	}
	return nil, failures.Err(ctx)
}

// Remove deletes the rule stored for prefix. It fails with strata.ErrNoNode if there is none.
func Remove(ctx context.Context, t Tree, prefix string) error {
	if err := data.Delete(ctx, apptier.As(t), rulepath.Of(prefix), data.Recursive()); err != nil {
		return fmt.Errorf("rule for %s: %w", prefix, err)
	}
	return nil
}

// Known is a snapshot of the cluster's rules, for validating many values locally. It is not safe
// for concurrent use.
type Known struct {
	all   []Stored
	ready map[string]*Checker // rules compiled so far, by prefix
}

// Load returns a snapshot of the cluster's current rules.
func Load(ctx context.Context, t Tree) (*Known, error) {
	all, err := List(ctx, t)
	if err != nil {
		return nil, err
	}
	return &Known{all, make(map[string]*Checker)}, nil
}

// Check validates a value against every rule that covers path. It returns a *tiers.ValueError if a
// rule rejects the value, or another error if a rule fails to compile.
func (k *Known) Check(path string, value []byte) error {
	for i := range k.all {
		s := &k.all[i]
		if !tiers.AtOrBelow(path, s.Prefix) {
			continue
		}
		if s.Malformed {
			return &tiers.ValueError{Rule: s.Prefix,
				Reason: "the stored validation rule is malformed: replace or remove it"}
		}
		c := k.ready[s.Prefix]
		if c == nil {
			var err error
			if c, err = Compile(s.Prefix, s.Rule); err != nil {
				return fmt.Errorf("rule for %s: %w", s.Prefix, err)
			}
			k.ready[s.Prefix] = c
		}
		if err := c.Check(path, value); err != nil {
			return err
		}
	}
	return nil
}

// CheckValue validates a value for path against the cluster's current rules, without writing it. It
// is shorthand for [Load] followed by [Known.Check].
func CheckValue(ctx context.Context, t Tree, path string, value []byte) error {
	k, err := Load(ctx, t)
	if err != nil {
		return err
	}
	return k.Check(path, value)
}
