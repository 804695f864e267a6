package servicedir

import (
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

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/tiers"
)

const (
	// DrainCleanInterval is the interval at which [DrainCleaner.Clean] must be called.
	DrainCleanInterval = time.Minute
	// drainRetention is the number of passes for which an instance must be absent.
	drainRetention = int(time.Hour / DrainCleanInterval)
	// A pass stops once its cost reaches passBudget. Each drain and instance costs 1, and each
	// service a further serviceCost, so a pass checks at most 2,000 services.
	passBudget  = 100_000
	serviceCost = 50
)

// DrainCleaner drops an [Expiring] drain once it has seen the instance absent for an hour. The
// drain would otherwise apply to the next instance with the same ID, which defaults to the address.
//
// The leader runs it, and keeps the absences only in memory. It measures them in passes, so neither
// a wrong clock nor a pause of the process shortens the hour. An absence starts again if the
// instance is listed or the drain is repeated, and does not grow while the service is unreadable.
//
// A pass has a limited cost, and the next one continues after its last service. With very many
// drains, each service is therefore checked less often, and its drains last slightly longer.
type DrainCleaner struct {
	Tier tiers.Tier
	// LastResort returns the IDs of the lost instances that callers would use if the empty service
	// at dir had no drains. They count as present, so that a drain does not end by reviving one.
	LastResort func(ctx context.Context, dir string) ([]string, error)
	// Logger receives a record for each dropped drain. If nil, slog.Default() is used.
	Logger *slog.Logger

	pass     int
	last     string                     // the name of the settings that were checked last
	services map[string]serviceAbsences // by the name of the settings
}

// serviceAbsences is the result of the last check of one service.
type serviceAbsences struct {
	pass   int
	failed bool
	passes map[drainID]int // the length of each absence
}

// drainID distinguishes a drain from the other ones with its key.
type drainID struct {
	key   string
	since time.Time // in UTC
}

// Reset forgets all absences.
func (c *DrainCleaner) Reset() { c.services = nil }

// Clean runs one pass. An error for one service does not stop it, unless ctx is done.
func (c *DrainCleaner) Clean(ctx context.Context) error {
	c.pass++
	v, err := c.Tier.Read(ctx, tiers.Query{Path: SettingsRoot, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		c.pass--
		return err
	}
	names := slices.Sorted(slices.Values(v.Children))
	if c.services == nil {
		c.services = make(map[string]serviceAbsences)
	}
	maps.DeleteFunc(c.services, func(name string, _ serviceAbsences) bool {
		_, exists := slices.BinarySearch(names, name)
		return !exists
	})

	first, found := slices.BinarySearch(names, c.last)
	if found {
		first++
	}
	var firstErr error
	for i, spent := 0, 0; i < len(names) && spent < passBudget && ctx.Err() == nil; i++ {
		c.last = names[(first+i)%len(names)]
		cost, err := c.cleanService(ctx, c.last)
		spent += serviceCost + cost
		if err == nil {
			continue
		}
		if s, ok := c.services[c.last]; ok {
			s.failed = true
			c.services[c.last] = s
		}
		firstErr = cmp.Or(firstErr, fmt.Errorf("check the drains of service %s: %w", c.last, err))
	}
	return firstErr
}

// cleanService updates the absences of the service whose settings have the given name, and drops
// its expired drains. It returns the number of drains and instances that it has read.
func (c *DrainCleaner) cleanService(ctx context.Context, name string) (cost int, err error) {
	dir, err := url.PathUnescape(name)
	if err != nil {
		return 0, err
	}
	s, err := readSettings(ctx, c.Tier, SettingsRoot+"/"+name)
	if err != nil {
		return 0, err
	}
	absent := s.expiringDrains()
	cost = len(s.drains)
	if len(absent) == 0 {
		delete(c.services, name)
		return cost, nil
	}

	// List the instances after reading the settings, so that no drain is newer than the listing.
	ids, _, err := ListInstances(ctx, c.Tier, dir)
	if err != nil {
		return cost, err
	}
	cost += len(ids)
	for _, id := range ids {
		delete(absent, DrainKey(id))
	}

	previous := c.services[name]
	now := serviceAbsences{pass: c.pass, passes: make(map[drainID]int, len(absent))}
	expired := make(map[string]drainID)
	for key, d := range absent {
		n, wasAbsent := previous.passes[d]
		if wasAbsent && !previous.failed {
			n += c.pass - previous.pass
		}
		now.passes[d] = n
		if n >= drainRetention {
			expired[key] = d
		}
	}
	c.services[name] = now

	if len(expired) > 0 && len(ids) == 0 {
		if ids, err = c.LastResort(ctx, dir); err != nil {
			return cost, err
		}
		for _, id := range ids {
			key := DrainKey(id)
			delete(now.passes, expired[key])
			delete(expired, key)
		}
	}
	if len(expired) == 0 {
		return cost, nil
	}
	return cost, c.drop(ctx, dir, s, expired)
}

// drop deletes the expired drains from the settings s of the service at dir, and then logs them.
func (c *DrainCleaner) drop(
	ctx context.Context, dir string, s *storedSettings, expired map[string]drainID,
) error {
	before := maps.Clone(s.drains)
	for key := range expired {
		delete(s.drains, key)
	}
	if err := s.write(ctx, c.Tier); err != nil {
		return err
	}
	for key, id := range expired {
		var d struct{ ID, By, Why string }  // only a world-readable service stores the ID
		_ = json.Unmarshal(before[key], &d) // a malformed field is logged as empty
		cmp.Or(c.Logger, slog.Default()).Info("ended a drain because its instance has been unregistered for an hour: to keep the ID out of service, drain it with --force",
			"service", dir, "instance", clip.Text(cmp.Or(d.ID, key)), "since", id.since,
			"by", clip.Text(d.By), "reason", clip.Text(d.Why))
	}
	return nil
}

// storedSettings is the settings znode of one service. Its values stay encoded, so that a write
// preserves those that this release does not know.
type storedSettings struct {
	path   string
	stat   tiers.Stat
	fields map[string]json.RawMessage
	drains map[string]json.RawMessage // by DrainKey
}

// readSettings reads the znode at path. If it is missing or malformed, the result has no drains.
func readSettings(ctx context.Context, t tiers.Tier, path string) (*storedSettings, error) {
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Prefix: true})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	s := &storedSettings{path: path, stat: v.Stat}
	if json.Unmarshal(v.Data, &s.fields) != nil || json.Unmarshal(s.fields["drains"], &s.drains) != nil {
		s.drains = nil
	}
	return s, nil
}

// expiringDrains returns the drains of kind Expiring, by key.
func (s *storedSettings) expiringDrains() map[string]drainID {
	drains := make(map[string]drainID)
	for key, encoded := range s.drains {
		var d struct {
			Since time.Time `json:"since"`
		}
		if json.Unmarshal(encoded, &d) == nil && KindOf(d.Since) == Expiring {
			drains[key] = drainID{key, d.Since.UTC()}
		}
	}
	return drains
}

// write stores s.drains, or deletes the znode if nothing is left in it. It fails if the znode has
// changed since it was read.
func (s *storedSettings) write(ctx context.Context, t tiers.Tier) (err error) {
	delete(s.fields, "drains")
	if len(s.drains) > 0 {
		if s.fields["drains"], err = json.Marshal(s.drains); err != nil {
			return err
		}
	}
	op := tiers.Op{Kind: tiers.OpDelete, Path: s.path, Version: s.stat.Version}
	if len(s.fields) > 0 {
		op.Kind = tiers.OpSetData
		if op.Data, err = json.Marshal(s.fields); err != nil {
			return err
		}
	}
	_, err = steps.Swap(ctx, t, tiers.Txn{Ops: []tiers.Op{op}}, steps.Unchanged(s.path, &s.stat))
	return err
}
