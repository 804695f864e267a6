// Package limits keeps limits for clients in the cluster. Every member and every "strata agent"
// follows them, and holds the requests of its clients back:
//
//	err := limits.Set(ctx, node, limits.Limit{Client: "10.0.0.7", Rate: 100})
//
// A program that serves ZooKeeper clients by package zkcompat calls [Follow].
package limits

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic/gate"
)

// Limit bounds what some clients may ask. Each member and agent counts for itself.
type Limit = gate.Limit

// Tree is what this package needs of a *coord.Node or an *agent.Agent.
type Tree tiers.Provider

// keptAt has a znode for each limit. One that ends has a TTL, so that the cluster deletes it.
const keptAt = tiers.OwnPath + "/limits"

func pathOf(name string) string { return keptAt + "/" + url.PathEscape(name) }

var (
	// administrator is who members let change everything. Of an agent they know better who it is.
	administrator = []tiers.Identity{{Scheme: "super"}}
	// readable lets everybody see the limits, and nobody else change them.
	readable = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
)

// ErrTooMany: there are [gate.MostLimits] limits already.
var ErrTooMany = errors.New("too many rate limits: remove an existing one first")

// Set sets a limit, in the place of one for the same requests. It tries until ctx ends, also
// without a leader. With a nil error, all members that are well know the limit a moment later.
//
// Errors: tiers.ErrBadArguments, ErrTooMany, tiers.ErrNoAuth; tiers.ErrUnavailable and
// tiers.ErrUnknownOutcome when ctx has ended.
func Set(ctx context.Context, t Tree, l Limit) error {
	if err := l.Complete(); err != nil {
		return fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	znode := tiers.Op{Kind: tiers.OpCreate, Path: pathOf(l.Name()), ACL: readable}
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

// write creates a znode in the place of one that is there.
func write(ctx context.Context, t tiers.Tier, znode tiers.Op) error {
	old := tiers.Op{Kind: tiers.OpDelete, Path: znode.Path, Version: tiers.AnyVersion}
	var backoff retry.Backoff
	for ops := []tiers.Op{znode}; ; {
		err := submit(ctx, t, ops...)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, tiers.ErrNodeExists):
			ops = []tiers.Op{old, znode}
		case errors.Is(err, tiers.ErrNoNode) && len(ops) == 2:
			ops = []tiers.Op{znode}
		case errors.Is(err, tiers.ErrNoNode):
			if err := makeParent(ctx, t); err != nil && !steps.Retryable(err) {
				return err
			}
		case !steps.Retryable(err):
			return err
		}
		if backoff.Wait(ctx) != nil {
			return err
		}
	}
}

func makeParent(ctx context.Context, t tiers.Tier) error {
	return steps.Ensure(ctx, tiers.As(t, administrator...), keptAt, nil, readable)
}

func submit(ctx context.Context, t tiers.Tier, ops ...tiers.Op) error {
	_, err := tiers.Do(ctx, t, tiers.Txn{Caller: administrator, Ops: ops})
	return err
}

// Remove removes the limit for the same requests as l, whose bounds don't matter. It tries until
// ctx ends. Errors: tiers.ErrNoNode if there is none; those of Set.
func Remove(ctx context.Context, t Tree, l Limit) error {
	l.Rate, l.Bytes, l.Concurrent, l.Watches, l.Sessions = 1, 0, 0, 0, 0
	if err := l.Complete(); err != nil {
		return fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	old := tiers.Op{Kind: tiers.OpDelete, Path: pathOf(l.Name()), Version: tiers.AnyVersion}
	attempts := 0
	err := retry.Do(ctx, steps.Retryable, func() error {
		attempts++
		return submit(ctx, t.Tier(), old)
	})
	switch {
	case err == nil, errors.Is(err, tiers.ErrNoNode) && attempts > 1:
		return nil // an earlier attempt may have deleted it
	case errors.Is(err, tiers.ErrNoNode):
		return fmt.Errorf("there is no limit for %s: %w", l.Name(), tiers.ErrNoNode)
	}
	return fmt.Errorf("limit for %s: %w", l.Name(), err)
}

// List returns the limits that hold, by name. Errors: those of data.Children.
func List(ctx context.Context, t Tree) (all []Limit, err error) {
	names, err := data.Children(ctx, t, keptAt)
	if errors.Is(err, tiers.ErrNoNode) {
		return nil, nil
	}
	for _, name := range names {
		text, _, err := data.Get(ctx, t, keptAt+"/"+name)
		if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNoAuth) {
			continue // removed concurrently, or not written by Set
		} else if err != nil {
			return nil, err
		}
		if l, ok := decode(keptAt+"/"+name, text); ok {
			all = append(all, l)
		}
	}
	return sorted(all), err
}

// decode parses the limit stored at path. It rejects a limit that is malformed or expired, has
// unknown fields (ignoring them could widen its scope), or is stored under another name (Remove
// could not delete it).
func decode(path string, text []byte) (l Limit, ok bool) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	ok = d.Decode(&l) == nil && l.Complete() == nil && path == pathOf(l.Name()) &&
		(l.Until.IsZero() || time.Now().Before(l.Until))
	return l, ok
}

func sorted(all []Limit) []Limit {
	slices.SortFunc(all, func(a, b Limit) int { return cmp.Compare(a.Name(), b.Name()) })
	return all[:min(len(all), gate.MostLimits)]
}

// Follow sets the limits of g to those of the cluster, again and again, until ctx ends. It calls
// changed, if that is not nil, after each change. A limit stays as it is while there is no leader,
// and also while no member can be reached.
func Follow(ctx context.Context, t Tree, g *gate.Gate, changed func([]Limit)) error {
	known, complete := make(map[string]Limit), false
	var last []Limit
	for e, err := range data.Watch(ctx, t, keptAt) {
		if err != nil {
			return fmt.Errorf("watch the client rate limits: %w", err)
		}
		l, ok := decode(e.Path, e.Value)
		switch {
		case e.Kind == data.Complete:
			complete = true
		case e.Kind == data.Present && ok:
			known[e.Path] = l
		default:
			delete(known, e.Path)
		}
		all := sorted(slices.Collect(maps.Values(known)))
		if !complete || slices.Equal(all, last) {
			continue
		}
		last = all
		if err := g.Set(all); err != nil {
			return err // can't be: they are complete
		}
		if changed != nil {
			changed(all)
		}
	}
	return nil
}
