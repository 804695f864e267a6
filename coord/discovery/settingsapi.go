package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// Settings are an operator's decisions about a service. They are replicated, and outlive the
// instances and the service's znode. One service's settings are limited to 256 KiB, which holds
// about 1,500 drains with short reasons.
type Settings struct {
	// FailClosed disables stale and fallback results: callers get no instance rather than one that
	// may be dead. The default is to fail open.
	FailClosed bool
	// Drains lists the durable drains, sorted by ID. See [Mark].
	Drains []Drain
}

// Drain is an operator's durable drain of one instance.
type Drain struct {
	// ID identifies the instance. If the service is not world-readable and the instance is not
	// registered, it is a hash with the prefix "sha256:", which [Mark] accepts to lift the drain.
	ID    string
	Since time.Time
	By    string
	// Why is the operator's reason, or a warning if the drain is currently overridden.
	Why string
}

// GetSettings returns the settings of the service at dir, which need not exist. Without a quorum
// it returns those of the connected member's replica. It fails with tiers.ErrNoAuth if the caller
// may not read the service.
func GetSettings(ctx context.Context, node Reader, dir string) (Settings, error) {
	if err := steps.CheckPath(dir); err != nil {
		return Settings{}, fmt.Errorf("read service settings: %w", err)
	}
	t := tiers.Uncopied(node.Tier())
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
	if steps.Retryable(err) {
		s, err = store.readReplica(ctx)
	}
	if err != nil {
		return Settings{}, fmt.Errorf("read settings of service %s: %w", dir, err)
	}
	drains := s.listDrains(service.Children)
	_ = steps.Each(len(drains), func(n int) error {
		// An instance that cannot be read is listed as recorded.
		d := &drains[n]
		if i, _ := readInstance(ctx, t, dir, d.ID); i != nil && s.apply(i).Ready() {
			d.Why = overriddenDrain
		}
		return nil
	})
	return Settings{FailClosed: s.failClosed, Drains: drains}, nil
}

// overriddenDrain replaces the reason of a drain that was lifted only in the instance's data.
const overriddenDrain = "NOT IN EFFECT: this drain was lifted without a quorum; lift it again, " +
	"or drain again"

// listDrains returns the drains, and resolves hashed IDs against the registered ones.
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
		drains = append(drains, Drain{ID: cmp.Or(ids[key], key), Since: d.Since,
			By: short(d.By, maxBy), Why: short(d.Why, maxWhy)})
	}
	slices.SortFunc(drains, func(a, b Drain) int { return cmp.Compare(a.ID, b.ID) })
	return drains
}

// SetFailClosed sets [Settings.FailClosed] for the service at dir, which need not exist. It
// requires a quorum and retries until ctx ends.
//
// It fails with tiers.ErrNoAuth without write permission on dir or, if that is missing, on its
// nearest ancestor, and with tiers.ErrContract below feature level 2.
func SetFailClosed(ctx context.Context, node Reader, dir string, failClosed bool) error {
	err := steps.CheckPath(dir)
	if err == nil {
		err = settingsStore{tiers.Uncopied(node.Tier()), dir}.update(ctx, func(s *settings) bool {
			s.failClosed = failClosed
			return true
		})
	}
	if err != nil {
		return fmt.Errorf("set policy of service %s: %w", dir, err)
	}
	return nil
}
