// Package limits manages client rate limits. Limits are stored in the cluster, and every member and
// "strata agent" enforces them by delaying the requests that exceed them. Throttling does not end
// sessions.
//
//	err := limits.Set(ctx, node, limits.Limit{Client: "10.0.0.7", Rate: 100})
//
// [Set], [Remove] and [List] correspond to the "strata limit" commands.
package limits

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Limit selects requests by client, session, identity, tag, path or operation, and restricts their
// rate or resource usage. Each member and agent enforces it independently. See [traffic.Limit] for
// the fields.
type Limit = traffic.Limit

// Tree provides access to the cluster. *coord.Node and *agent.Agent implement it.
type Tree tiers.Provider

var (
	// administrator is the identity that bypasses ACLs when limits are changed at a member. For
	// requests from an agent, members ignore it and use the agent's authenticated identity.
	administrator = []tiers.Identity{{Scheme: "super"}}
	// readable is the ACL of limits: anyone can read them, and only super users can change them.
	readable = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
)

// ErrTooMany is returned by [Set] if the cluster already has the maximum of 100 limits.
var ErrTooMany = ctxerr.NewResult("too many rate limits: remove an existing one first")

// Set stores a rate limit, replacing any limit that selects the same requests. It retries until ctx
// is done, even while the cluster has no leader. After Set succeeds, healthy members apply the
// limit within moments.
//
// Set returns strata.ErrBadArguments for an invalid limit, [ErrTooMany] or strata.ErrNoAuth. If ctx
// is done first, it returns strata.ErrUnavailable or strata.ErrUnknownOutcome.
func Set(ctx context.Context, t Tree, l Limit) error {
	if err := gate.Complete(&l); err != nil {
		return fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	znode := tiers.Op{Kind: tiers.OpCreate, Path: throttle.PathOf(l.Name()), ACL: readable}
	if !l.Until.IsZero() {
		l.Until = l.Until.UTC().Truncate(time.Millisecond)
		znode.Mode, znode.TTL = tiers.PersistentTTL, min(time.Until(l.Until), tiers.MaxTTL).
			Truncate(time.Millisecond)
		if znode.TTL <= 0 {
			return fmt.Errorf("%w: the limit's expiry time %v is in the past",
				tiers.ErrBadArguments, l.Until)
		}
	}
	all, err := List(ctx, t)
	if err == nil && len(all) >= gate.MostLimits &&
		!slices.ContainsFunc(all, func(x Limit) bool { return x.Name() == l.Name() }) {
		return ErrTooMany
	}
	if err == nil {
		znode.Data, err = json.Marshal(&l)
	}
	if err == nil {
		err = write(ctx, t.Tier(), znode)
	}
	if err != nil {
		return fmt.Errorf("limit for %s: %w", l.Name(), err)
	}
	return nil
}

// write creates a znode, atomically replacing any existing one.
func write(ctx context.Context, t tiers.Tier, znode tiers.Op) error {
	old := tiers.Op{Kind: tiers.OpDelete, Path: znode.Path, Version: tiers.AnyVersion}
	var attempts retry.Attempts
	for ops := []tiers.Op{znode}; ; {
		err := submit(ctx, t, ops...)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, tiers.ErrNodeExists):
			ops, err = []tiers.Op{old, znode}, retry.ErrConflict
		case errors.Is(err, tiers.ErrNoNode) && len(ops) == 2:
			ops, err = []tiers.Op{znode}, retry.ErrConflict
		case errors.Is(err, tiers.ErrNoNode):
			if err = makeParent(ctx, t); err != nil && !retry.Transient(err) {
				return attempts.Explain(ctx, err)
			}
		case !retry.Transient(err):
			return attempts.Explain(ctx, err)
		}
		if err := attempts.Wait(ctx, err); err != nil {
			return err
		}
	}
}

func makeParent(ctx context.Context, t tiers.Tier) error {
	return steps.Ensure(ctx, tiers.As(t, administrator...), throttle.Dir, nil, readable)
}

func submit(ctx context.Context, t tiers.Tier, ops ...tiers.Op) error {
	_, err := tiers.Do(ctx, t, tiers.Txn{Caller: administrator, Ops: ops})
	return err
}

// Remove deletes the rate limit that has the same selector fields as l, such as Client and Path.
// The other fields of l are ignored. It retries until ctx is done. It returns strata.ErrNoNode if
// no such limit exists, and otherwise the same errors as [Set].
func Remove(ctx context.Context, t Tree, l Limit) error {
	l.Rate, l.Bytes, l.Concurrent, l.Watches, l.Sessions = 1, 0, 0, 0, 0
	if err := gate.Complete(&l); err != nil {
		return fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	old := tiers.Op{Kind: tiers.OpDelete, Path: throttle.PathOf(l.Name()), Version: tiers.AnyVersion}
	attempts := 0
	err := retry.Do(ctx, retry.Transient, func() error {
		attempts++
		return submit(ctx, t.Tier(), old)
	})
	switch {
	case err == nil, errors.Is(err, tiers.ErrNoNode) && attempts > 1:
		return nil // an earlier attempt may have deleted it
	case errors.Is(err, tiers.ErrNoNode):
		return newNoLimitError(ctx, t, &l)
	}
	return fmt.Errorf("limit for %s: %w", l.Name(), err)
}

// noLimitError reports that no limit has the given selectors. It matches tiers.ErrNoNode.
type noLimitError struct {
	name    string
	similar string // a limit that has the same selectors and more, or ""
}

func newNoLimitError(ctx context.Context, t Tree, l *Limit) error {
	e := &noLimitError{name: l.Name()}
	all, _ := List(ctx, t) // the hint is optional
	for i := range all {
		selectors := strings.Fields(all[i].Name())
		missing := func(s string) bool { return !slices.Contains(selectors, s) }
		if !slices.ContainsFunc(strings.Fields(e.name), missing) {
			e.similar = all[i].Name()
			break
		}
	}
	return e
}

func (e *noLimitError) Error() string {
	if e.similar == "" {
		return "there is no limit for " + e.name
	}
	return fmt.Sprintf("there is no limit for %s alone: to remove the limit for %s, specify all of its selectors", e.name, e.similar)
}

func (e *noLimitError) Unwrap() error { return tiers.ErrNoNode }

// List returns the unexpired limits, sorted by name. It returns the errors of data.Children.
func List(ctx context.Context, t Tree) (all []Limit, err error) {
	names, err := data.Children(ctx, t, throttle.Dir)
	if errors.Is(err, tiers.ErrNoNode) {
		return nil, nil
	}
	for _, name := range names {
		text, _, err := data.Get(ctx, t, throttle.Dir+"/"+name)
		if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNoAuth) {
			continue // removed concurrently, or not written by Set
		} else if err != nil {
			return nil, err
		}
		if l, ok := throttle.Decode(throttle.Dir+"/"+name, text); ok {
			all = append(all, l)
		}
	}
	return throttle.Sorted(all), err
}
