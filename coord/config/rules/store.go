package rules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// Tree is what this package needs of a *coord.Node or an *agent.Agent.
type Tree tiers.Provider

// Stored is a rule as the cluster has it.
type Stored struct {
	Prefix string
	Rule
	Changed time.Time
	// Enforced: no member takes a value without this rule any more. Else a member that is far
	// behind may: set the rule again.
	Enforced bool
	// Malformed is set by List if the stored rule cannot be decoded. Members reject all values at
	// and below Prefix until the rule is replaced or removed.
	Malformed bool
}

// BadValue is a value that a rule refuses.
type BadValue struct {
	Path string
	Err  error // a *tiers.ValueError
}

// ErrValues says that a rule was not set, as it refuses values that are there.
var ErrValues = errors.New("values that are there break the rule: correct them first")

// Option is for Set.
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

// KeepValues sets the rule even if it refuses values that are there. They stay until they are
// written again.
func KeepValues() Option { return func(o *options) { o.keep = true } }

// spreads is how long it takes at most until members that are well know of a rule. A member that
// does not, by then, must not take values.
const spreads = 500 * time.Millisecond

// Set gives prefix a rule, in the place of the one that it has. It first checks the values that are
// there: if the rule refuses any, it returns them with ErrValues, and changes nothing. With a nil
// error the rule holds at every member, and bad has the values that break it all the same: they
// were kept, or written while the rule was set.
//
// Other errors: what is wrong with the rule; tiers.ErrContract on eventual routes, and in clusters
// at level 0; tiers.ErrNoAuth without admin permission on prefix and on every descendant that has
// children; those of data.Put. After tiers.ErrUnknownOutcome, set it again.
func Set(
	ctx context.Context, t Tree, prefix string, r Rule, opts ...Option,
) (bad []BadValue, err error) {
	o := options{hidden: new(int)}
	for _, f := range opts {
		f(&o)
	}
	record, err := r.encode()
	if err == nil {
		bad, *o.hidden, err = checkExisting(ctx, t, prefix, r)
	}
	switch {
	case err != nil:
		return nil, err
	case len(bad) > 0 && !o.keep:
		return bad, fmt.Errorf("rule of %s: %w", prefix, ErrValues)
	case o.dryRun:
		return bad, nil
	}
	stat, err := data.Put(ctx, t, tiers.RulePath(prefix), record)
	if err == nil {
		err = enforce(ctx, t.Tier(), tiers.RulePath(prefix), stat.Version)
	}
	if err != nil {
		return nil, fmt.Errorf("rule of %s: %w", prefix, err)
	}
	bad, *o.hidden, err = checkExisting(ctx, t, prefix, r)
	return bad, err
}

// enforce has the tree refuse values of members that don't know that version of a rule: it does so
// once the znode has had a child since it was written.
func enforce(ctx context.Context, t tiers.Tier, path string, version int32) error {
	wait := time.NewTimer(spreads)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	child := path + "/known"
	_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCheck, Path: path, Version: version},
		{Kind: tiers.OpCreate, Path: child, Mode: tiers.Persistent, ACL: tiers.OpenACL},
		{Kind: tiers.OpDelete, Path: child, Version: tiers.AnyVersion},
	}})
	if errors.Is(err, tiers.ErrBadVersion) || errors.Is(err, tiers.ErrNoNode) {
		return fmt.Errorf("somebody else has changed it at the same time: %w", err)
	}
	return err
}

// Try returns the values at and below prefix that a rule would reject, skipping znodes that the
// caller may not read. It changes nothing. It fails if the rule is invalid, with tiers.ErrContract
// on eventual routes, and with the errors of data.Watch.
func Try(ctx context.Context, t Tree, prefix string, r Rule) (bad []BadValue, err error) {
	bad, _, err = checkExisting(ctx, t, prefix, r)
	return bad, err
}

// checkExisting implements Try, and also returns the number of unreadable znodes.
func checkExisting(
	ctx context.Context, t Tree, prefix string, r Rule,
) (bad []BadValue, hidden int, err error) {
	c, err := Compile(prefix, r)
	if err != nil {
		return nil, 0, fmt.Errorf("rule of %s: %w", prefix, err)
	}
	tier := t.Tier()
	if !tier.Contract(prefix).ReplicatedZxids {
		return nil, 0, &tiers.ContractError{Tier: tier.Contract(prefix).Tier, Path: prefix,
			What: "a rule for values", Hint: "route the path to the readonly or the strong tier"}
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
			return bad, event.Hidden, nil
		case event.Kind != data.Present, event.Stat.DataLength == 0,
			tiers.AtOrBelow(event.Path, "/zookeeper"),
			!tier.Contract(event.Path).ReplicatedZxids:
			continue
		}
		switch n := int(event.Stat.DataLength); {
		case n > MaxValue:
			err = TooLarge(prefix, int64(n))
		case event.Value == nil:
			err = &tiers.ValueError{Reason: "a chunked value cannot be checked"}
		default:
			err = c.Check(event.Path, event.Value)
		}
		if err != nil {
			bad = append(bad, BadValue{event.Path, err})
		}
	}
	return nil, 0, context.Cause(ctx)
}

// Get returns the rule of a prefix. Errors: tiers.ErrNoNode if it has none; those of data.Get.
func Get(ctx context.Context, t Tree, prefix string) (Stored, error) {
	record, stat, err := data.Get(ctx, t, tiers.RulePath(prefix))
	if err != nil {
		return Stored{}, fmt.Errorf("rule of %s: %w", prefix, err)
	}
	return stored(prefix, record, &stat)
}

func stored(prefix string, record []byte, stat *tiers.Stat) (s Stored, err error) {
	s = Stored{Prefix: prefix, Changed: time.UnixMilli(stat.Mtime),
		Enforced: stat.Pzxid > stat.Mzxid}
	if s.Rule, err = Decode(record); err != nil {
		return s, fmt.Errorf("rule of %s: %w", prefix, err)
	}
	return s, nil
}

// List returns all rules, sorted by prefix. Errors: those of data.Watch.
func List(ctx context.Context, t Tree) (all []Stored, err error) {
	for event, err := range data.Watch(ctx, t, tiers.RulesPath) {
		switch {
		case err != nil:
			return nil, fmt.Errorf("read the rules: %w", err)
		case event.Kind == data.Complete:
			slices.SortFunc(all, func(a, b Stored) int {
				return strings.Compare(a.Prefix, b.Prefix)
			})
			return all, nil
		}
		prefix, ok := tiers.RulePrefix(event.Path)
		if !ok || event.Kind != data.Present {
			continue
		}
		s, err := stored(prefix, event.Value, &event.Stat)
		if err != nil {
			s.Rule, s.Malformed = Rule{}, true
		}
		all = append(all, s)
	}
	return nil, context.Cause(ctx)
}

// Remove removes the rule of a prefix. Errors: tiers.ErrNoNode if it has none; those of
// data.Delete.
func Remove(ctx context.Context, t Tree, prefix string) error {
	if err := data.Delete(ctx, t, tiers.RulePath(prefix), data.Recursive()); err != nil {
		return fmt.Errorf("rule of %s: %w", prefix, err)
	}
	return nil
}

// Known are the rules of a cluster as they were at one time, to check many values. One goroutine
// uses them.
type Known struct {
	all   []Stored
	ready map[string]*Checker // by prefix, as far as they were needed
}

// Load returns the rules as they are now. Errors: those of List.
func Load(ctx context.Context, t Tree) (*Known, error) {
	all, err := List(ctx, t)
	if err != nil {
		return nil, err
	}
	return &Known{all, make(map[string]*Checker)}, nil
}

// Check tells whether the rules allow a value at path. Errors: a *tiers.ValueError; what is wrong
// with a rule.
func (k *Known) Check(path string, value []byte) error {
	for i := range k.all {
		s := &k.all[i]
		if !tiers.AtOrBelow(path, s.Prefix) {
			continue
		}
		if s.Malformed {
			return &tiers.ValueError{Rule: s.Prefix,
				Reason: "the stored rule is malformed: replace or remove it"}
		}
		c := k.ready[s.Prefix]
		if c == nil {
			var err error
			if c, err = Compile(s.Prefix, s.Rule); err != nil {
				return fmt.Errorf("rule of %s: %w", s.Prefix, err)
			}
			k.ready[s.Prefix] = c
		}
		if err := c.Check(path, value); err != nil {
			return err
		}
	}
	return nil
}

// CheckValue tells whether the cluster's rules allow a value at path, without writing it. Errors:
// those of Load and of Known.Check.
func CheckValue(ctx context.Context, t Tree, path string, value []byte) error {
	k, err := Load(ctx, t)
	if err != nil {
		return err
	}
	return k.Check(path, value)
}
