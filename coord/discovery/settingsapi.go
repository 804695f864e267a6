package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Settings are an operator's decisions about a service. They are replicated, and outlive the
// instances and the service's znode. One service's settings are limited to 256 KiB, which holds
// about 1,500 drains with short reasons. [Mark] describes what happens when they are full.
type Settings struct {
	// FailClosed disables stale and fallback results: callers get no instance rather than one that
	// may be dead. The default is to fail open.
	FailClosed bool
	// Drains lists the instances that an operator has taken out of service, sorted by ID. See
	// [Mark].
	Drains []Drain
}

// Drain records that an operator has taken one instance out of service. It remains in effect if the
// instance registers again. [Mark] describes when it ends.
type Drain struct {
	// ID identifies the drained instance. If the service is not world-readable and the instance is
	// not registered, it is a hash with the prefix "sha256:", which [Mark] accepts to end the
	// drain.
	ID    string
	Since time.Time
	By    string
	// Why is the operator's reason for the drain. It holds a warning instead if the drain is not in
	// effect, because it was ended while there was no quorum to delete this entry.
	Why string
	// Forced reports that the drain lasts until it is undone. See [MarkOptions.Force].
	Forced bool
}

// GetSettings returns the settings of the service at dir, which need not exist. Without a quorum
// it returns those of the connected member's replica. It fails with strata.ErrNoAuth if the caller
// may not read the service.
func GetSettings(ctx context.Context, node Reader, dir string) (Settings, error) {
	if err := steps.CheckPath(dir); err != nil {
		return Settings{}, fmt.Errorf("read service settings: %w", err)
	}
	t := tiers.Uncached(node.Tier())
	service, err := t.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantChildren, Local: true})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return Settings{}, fmt.Errorf("read settings of service %s: %w", dir, err)
	}
	store := settingsStore{t, dir}
	var s *settings
	err = tryWithQuorum(ctx, node, func(ctx context.Context) (err error) {
		s, _, err = store.read(ctx)
		return err
	})
	if retry.Transient(err) {
		s, err = store.readReplica(ctx)
	}
	if err != nil {
		return Settings{}, fmt.Errorf("read settings of service %s: %w", dir, err)
	}
	drains := s.listDrains(service.Children)
	_ = steps.Each(len(drains), func(n int) error {
		// If an instance cannot be read, its drain is listed as stored, without checking whether it
		// is still in effect.
		d := &drains[n]
		if i, _ := readInstance(ctx, t, dir, d.ID); i != nil && s.apply(i).Ready() {
			d.Why = overriddenDrain
		}
		return nil
	})
	return Settings{FailClosed: s.failClosed, Drains: drains}, nil
}

// overriddenDrain is shown as the reason of a drain that is still in the service's settings but was
// ended through the instance's znode.
const overriddenDrain = "NOT IN EFFECT: this drain was lifted without a quorum; lift it again, or drain again"

// listDrains returns the drains in a service's settings. The settings store hashes of instance IDs,
// which it resolves against the registered instances.
func (s *settings) listDrains(registered []string) []Drain {
	if len(s.drains) == 0 {
		return nil
	}
	ids := make(map[string]string, len(registered))
	for _, id := range registered {
		ids[drainKey(id)] = id
	}
	drains := make([]Drain, 0, len(s.drains))
	for key, d := range s.drains {
		if drainKey(d.ID) == key {
			ids[key] = d.ID
		}
		drains = append(drains, Drain{ID: cmp.Or(ids[key], key), Since: d.since(),
			By: short(d.By, maxBy), Why: short(d.Why, maxWhy), Forced: d.isForced()})
	}
	slices.SortFunc(drains, func(a, b Drain) int { return cmp.Compare(a.ID, b.ID) })
	return drains
}

// SetFailClosed sets [Settings.FailClosed] for the service at dir, which need not exist. It
// requires a quorum and retries until ctx ends.
//
// It fails with strata.ErrNoAuth without write permission on dir or, if that is missing, on its
// nearest ancestor, and with strata.ErrContract if the tier of tiers.OwnPath lacks conditional
// writes or transactions.
func SetFailClosed(ctx context.Context, node Reader, dir string, failClosed bool) error {
	err := steps.CheckPath(dir)
	if err == nil {
		err = settingsStore{tiers.Uncached(node.Tier()), dir}.update(ctx, func(s *settings) bool {
			s.failClosed = failClosed
			return true
		})
	}
	if err != nil {
		return fmt.Errorf("set policy of service %s: %w", dir, err)
	}
	return nil
}
