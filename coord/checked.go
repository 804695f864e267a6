package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// checked is the whole tree of a member, where values are checked before they are submitted: by the
// cluster's rules, and by the functions of Config.CheckValues. So no client that writes by way of
// this member gets past them.
type checked struct {
	tiers.Tier
	strong *strong.Tier
	own    []ownCheck // constant

	mu sync.Mutex
	// ready are the rules that were used, by their prefixes. Guarded by mu
	ready map[string]*readyRule
}

type ownCheck struct {
	prefix string
	check  func(path string, value []byte) error
}

// readyRule is one version of a rule.
type readyRule struct {
	zxid tiers.Zxid // constant
	make sync.Once  // of the others
	*rules.Checker
	err error
}

// mostReady bounds the rules that are kept ready.
const mostReady = 1000

func newChecked(
	t tiers.Tier, s *strong.Tier, own map[string]func(path string, value []byte) error,
) *checked {
	c := &checked{Tier: t, strong: s, ready: make(map[string]*readyRule)}
	for prefix, f := range own {
		c.own = append(c.own, ownCheck{prefix, f})
	}
	slices.SortFunc(c.own, func(a, b ownCheck) int { return cmp.Compare(a.prefix, b.prefix) })
	return c
}

// badCheck returns the prefix of a CheckValues that makes no sense; empty: there is none.
func (c *Config) badCheck() string {
	for prefix, f := range c.CheckValues {
		if f == nil || !tiers.ValidPath(prefix) {
			return cmp.Or(prefix, " ")
		}
	}
	return ""
}

// Submit refuses a txn with a bad value at once; nothing of it reaches the log.
func (c *checked) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Checked = 0
	for i := range txn.Ops {
		op := &txn.Ops[i]
		var known tiers.Zxid
		err := c.authorizeServiceSettings(ctx, op, txn.Caller)
		if err == nil && (op.Kind == tiers.OpSetData || op.Kind == tiers.OpCreate) {
			known, err = c.check(op)
		}
		if err != nil {
			err = &tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: err}
			return tiers.Completed(tiers.Receipt{
				Zxid: replicated{Tier: c.strong}.Zxid(), Results: tiers.FailedResults(len(txn.Ops), i, err),
			}, err)
		}
		if known > 0 && (txn.Checked == 0 || known < txn.Checked) {
			txn.Checked = known
		}
	}
	return c.Tier.Submit(ctx, txn)
}

// check tells what is wrong with the value of op. known is the state of the rules that it went by;
// 0: there is none for the path.
func (c *checked) check(op *tiers.Op) (known tiers.Zxid, err error) {
	if tiers.AtOrBelow(op.Path, tiers.OwnPath) {
		return 0, c.checkControlData(op)
	}
	found, at := strong.RulesOf(c.strong, op.Path)
	if len(found) == 0 && len(c.own) == 0 {
		return 0, nil
	}
	if found = c.holding(found, op.Path); len(found) > 0 {
		known = at
	}
	own := c.ownFor(op.Path)
	if len(found)+len(own) == 0 || op.Kind == tiers.OpCreate && len(op.Data) == 0 { // as parents are
		return known, nil
	}
	if size, is := large.Size(op.Path, op.Data); is {
		if len(found) > 0 && size > rules.MaxValue { // not a piece of it need be read
			return 0, rules.TooLarge(found[0].Prefix, size)
		}
		if op, err = c.whole(op); err != nil {
			return 0, err
		}
	}
	for i := range found {
		if err := c.by(&found[i], op); err != nil {
			return 0, err
		}
	}
	for _, check := range own {
		if err := check.check(op.Path, op.Data); err != nil {
			return 0, valueError(err)
		}
	}
	return known, nil
}

// holding returns the rules that count for a path: none on routes that don't replicate values.
func (c *checked) holding(found []strong.Rule, path string) []strong.Rule {
	if len(found) == 0 || !c.Contract(path).ReplicatedZxids {
		return nil
	}
	return found
}

// ownFor returns the functions that check the values of a path.
func (c *checked) ownFor(path string) (checks []ownCheck) {
	for _, own := range c.own {
		if tiers.AtOrBelow(path, own.prefix) {
			checks = append(checks, own)
		}
	}
	return checks
}

// wholeTimeout bounds how long the pieces of a large value are read, which are in memory.
const wholeTimeout = 10 * time.Second

// whole returns op with the large value that it makes current.
func (c *checked) whole(op *tiers.Op) (*tiers.Op, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wholeTimeout)
	defer cancel()
	value, err := large.Read(ctx, c.Tier, op.Path, op.Data, nil)
	if err != nil {
		return nil, valueError(fmt.Errorf("it can't be checked: %w", err))
	}
	w := *op
	w.Data = value
	return &w, nil
}

func valueError(err error) error {
	if e := (*tiers.ValueError)(nil); errors.As(err, &e) {
		return e
	}
	return &tiers.ValueError{Reason: err.Error()}
}

// by checks the value of op by one rule.
func (c *checked) by(rule *strong.Rule, op *tiers.Op) error {
	c.mu.Lock()
	r := c.ready[rule.Prefix]
	if r == nil || r.zxid != rule.Zxid {
		if len(c.ready) >= mostReady {
			clear(c.ready)
		}
		r = &readyRule{zxid: rule.Zxid}
		c.ready[rule.Prefix] = r
	}
	c.mu.Unlock()
	r.make.Do(func() { r.Checker, r.err = compile(rule.Prefix, rule.Text) })
	if r.err != nil {
		return &tiers.ValueError{Rule: rule.Prefix, Reason: "this member does not understand the rule: " +
			r.err.Error()}
	}
	return r.Check(op.Path, op.Data)
}

func compile(prefix string, text []byte) (*rules.Checker, error) {
	r, err := rules.Decode(text)
	if err != nil {
		return nil, err
	}
	return rules.Compile(prefix, r)
}

// checkRule refuses what is no rule for prefix.
func (c *checked) checkRule(prefix string, text []byte) error {
	contract := c.Contract(prefix)
	switch {
	case c.strong.Level() == 0:
		return &tiers.ContractError{Tier: "cluster at level 0", Path: prefix, What: "a rule for values",
			Hint: "members of release 0.1.0 would not check them: upgrade all members, then run " +
				"\"strata upgrade\""}
	case !contract.ReplicatedZxids:
		return &tiers.ContractError{Tier: contract.Tier, Path: prefix, What: "a rule for values",
			Hint: "route the path to the readonly or the strong tier"}
	}
	if r, err := rules.Decode(text); err == nil && r.Format == "dotenv" && c.strong.Level() < 2 {
		return &tiers.ContractError{Tier: "cluster at level 1", Path: prefix,
			What: "a rule with the format dotenv",
			Hint: `members of release 0.2.0 cannot check it: run "strata upgrade"`}
	}
	if _, err := compile(prefix, text); err != nil {
		return valueError(fmt.Errorf("no rule: %w", err))
	}
	return nil
}
