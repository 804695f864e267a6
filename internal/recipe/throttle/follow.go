// Package throttle enforces the rate limits that package limits stores in the cluster. [Follow]
// loads them into a gate, and [Over] applies that gate to the requests of an agent.
package throttle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Dir has one child znode per limit. A limit that expires is a TTL znode, so the cluster
// deletes it.
const Dir = tiers.OwnPath + "/limits"

// PathOf returns the znode of the limit with the given name.
func PathOf(name string) string { return Dir + "/" + url.PathEscape(name) }

// Decode parses the limit stored at path, and rejects one that is malformed or expired. It also
// rejects unknown fields, because ignoring them could widen the limit's scope, and a limit stored
// under the wrong name, because limits.Remove could not delete it.
func Decode(path string, text []byte) (l traffic.Limit, ok bool) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	ok = d.Decode(&l) == nil && gate.Complete(&l) == nil && path == PathOf(l.Name()) &&
		(l.Until.IsZero() || time.Now().Before(l.Until))
	return l, ok
}

// Sorted sorts limits by name, and returns those that a gate can hold.
func Sorted(all []traffic.Limit) []traffic.Limit {
	slices.SortFunc(all, func(a, b traffic.Limit) int { return cmp.Compare(a.Name(), b.Name()) })
	return all[:min(len(all), gate.MostLimits)]
}

// Follow keeps the limits of g in sync with the cluster until ctx is done, and logs each change.
// The last known limits remain in force while the cluster has no leader or is unreachable.
func Follow(ctx context.Context, t tiers.Provider, g *gate.Gate, log *slog.Logger) {
	var last []traffic.Limit
	apply := func(all []traffic.Limit) error {
		if slices.Equal(all, last) {
			return nil
		}
		last = all
		if err := g.Set(all); err != nil {
			return err // unreachable, because Decode has validated the limits
		}
		names := make([]string, len(all))
		for i := range all {
			names[i] = all[i].Name()
		}
		log.Info("client rate limits changed", "limits", names)
		return nil
	}
	err := retry.Do(ctx, retry.Transient, func() error { return watch(ctx, t, apply) })
	if err != nil && ctx.Err() == nil && !errors.Is(err, tiers.ErrClosed) {
		log.Warn("stopped receiving rate limit updates: restart this process", "err", err)
	}
}

// watch calls apply with the cluster's limits, and again after each event, until ctx is done or the
// watch fails.
func watch(ctx context.Context, t tiers.Provider, apply func([]traffic.Limit) error) error {
	known, complete := make(map[string]traffic.Limit), false
	for e, err := range data.Watch(ctx, t, Dir) {
		if err != nil {
			return fmt.Errorf("watch the client rate limits: %w", err)
		}
		l, ok := Decode(e.Path, e.Value)
		switch {
		case e.Kind == data.Complete:
			complete = true
		case e.Kind == data.Present && ok:
			known[e.Path] = l
		default:
			delete(known, e.Path)
		}
		if !complete {
			continue
		}
		if err := apply(Sorted(slices.Collect(maps.Values(known)))); err != nil {
			return err
		}
	}
	return nil
}
