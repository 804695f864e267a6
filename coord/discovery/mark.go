package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Get reads the current registration of one instance. It fails with tiers.ErrNoNode if the instance
// is not registered.
func Get(ctx context.Context, node Reader, dir, id string) (*Instance, error) {
	i, _, err := fetchInstance(ctx, node.Tier(), dir+"/"+id, id)
	return i, err
}

// fetchInstance reads and decodes the znode of an instance.
func fetchInstance(
	ctx context.Context, t tiers.Tier, path, id string,
) (*Instance, tiers.View, error) {
	if err := steps.CheckPath(path); err != nil {
		return nil, tiers.View{}, err
	}
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		return nil, v, fmt.Errorf("read instance %s: %w", path, err)
	}
	i := instanceOf(id, v.Data, time.UnixMilli(v.Stat.Ctime))
	if i == nil {
		return nil, v, fmt.Errorf("znode %s is not a service instance: %w", path,
			tiers.ErrBadArguments)
	}
	return i, v, nil
}

// Mark sets the state of an instance as an operator. by and why are shown to users.
//
// Draining takes the instance out of service until a mark of Passing or Warning lifts the drain.
// The drain is recorded in the service's [Settings], so it survives health changes, updates and
// re-registration, and works for data in any form. Lifting it restores the instance's own state,
// and does not require the instance to be registered. by and why are public.
//
// The mark is also written to the instance's data, for readers that do not know settings. That
// copy lasts until the instance's process sets another state or registers anew. It is the only
// effect of other states, and the fallback if the settings cannot be written: use [MarkWith] to
// detect that case.
//
// Mark retries until ctx ends. It fails with tiers.ErrNoNode if the instance is unknown, and with
// tiers.ErrBadArguments if the mark can be neither recorded nor expressed in the instance's data:
// see [FormOther].
func Mark(
	ctx context.Context, node Reader, dir, id string, state State, by, why string,
) error {
	_, err := MarkWith(ctx, node, dir, id, state, MarkOptions{By: by, Why: why})
	return err
}

// MarkOptions are the optional arguments of [MarkWith].
type MarkOptions struct {
	By  string // the operator, truncated to 64 bytes
	Why string // the reason, truncated to 256 bytes
	// Force records a drain even if the instance is not registered.
	Force bool
}

// MarkResult describes a successful [MarkWith].
type MarkResult struct {
	// NotDurable is the reason why a drain, or its removal, was written only to the instance's
	// data: for example, the cluster has no quorum or is below feature level 2. The operator should
	// repeat the call later. It is nil if the settings are up to date.
	NotDurable error
}

// MarkWith is like [Mark], but takes options and reports whether the change is durable.
func MarkWith(
	ctx context.Context, node Reader, dir, id string, state State, opts MarkOptions,
) (result MarkResult, err error) {
	path := dir + "/" + id
	if err := steps.CheckPath(path); err != nil {
		return result, err
	}
	dir, id = tiers.SplitPath(path)
	m := &marking{
		node: node, tier: node.Tier(), dir: dir, id: id, path: path,
		state: state, by: short(cmp.Or(opts.By, unknownOperator), maxBy),
		why: short(opts.Why, maxWhy),
	}
	switch {
	case state == Draining:
		return m.drain(ctx, opts.Force)
	case state.TakesCalls():
		return m.lift(ctx)
	}
	return result, m.store(ctx, nil)
}

// drain records the drain and copies it to the instance's data.
func (m *marking) drain(ctx context.Context, force bool) (MarkResult, error) {
	i, err := m.readInstance(ctx)
	switch {
	case errors.Is(err, tiers.ErrNoNode) && (force || m.isRetained(ctx)):
	// the instance exists; the service's ACL authorizes the drain
	case errors.Is(err, tiers.ErrNoAuth):
	case err != nil:
		return MarkResult{}, err
	}
	record := drainRecord{Since: stamp(time.Now()), By: m.by, Why: m.why}
	if i != nil && i.markedByOperator() {
		record.Since = stampAfter(i.Since) // otherwise the existing mark would override the record
	}
	if public, err := steps.AnyoneMay(ctx, m.tier, m.dir, tiers.PermRead, 0); err == nil && public {
		record.ID = m.id
	}
	recordErr := m.updateSettings(ctx, func(s *settings) bool {
		if s.drains == nil {
			s.drains = make(map[string]drainRecord)
		}
		s.drains[drainKey(m.id)] = record
		return true
	})
	switch {
	case recordErr == nil:
		// The drain is in force, so the copy is best effort. It must not replace a state that
		// already keeps calls away: lifting the drain could not restore that state.
		_ = m.store(ctx, func(i *Instance) bool {
			return !i.State.TakesCalls() && i.By == ""
		})
		return MarkResult{}, nil
	case i == nil, i.Form == FormOther && !errors.Is(recordErr, tiers.ErrContract):
		return MarkResult{}, fmt.Errorf("drain instance %s: %w", m.path, recordErr)
	}
	if err := m.store(ctx, nil); err != nil {
		return MarkResult{}, err
	}
	return MarkResult{NotDurable: recordErr}, nil
}

// lift deletes the recorded drain, if there is one, and removes its copy from the instance's data.
func (m *marking) lift(ctx context.Context) (MarkResult, error) {
	recorded := false
	err := m.updateSettings(ctx, func(s *settings) bool {
		before := len(s.drains)
		delete(s.drains, drainKey(m.id))
		delete(s.drains, m.id) // the hash that GetSettings lists
		recorded = recorded || len(s.drains) < before
		return len(s.drains) < before
	})
	switch {
	case errors.Is(err, tiers.ErrNoAuth):
		return MarkResult{}, fmt.Errorf("lift drain of instance %s: %w", m.path, err)
	case err != nil:
		return m.override(ctx, err)
	case !recorded || m.state != Passing:
		return MarkResult{}, m.store(ctx, nil)
	}
	err = m.store(ctx, func(i *Instance) bool { return !i.hasDrainMark() })
	// In these cases the drain was not copied to the data either.
	if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrBadArguments) ||
		errors.Is(err, tiers.ErrNoAuth) && !m.sawDrainMark {
		err = nil
	}
	return MarkResult{}, err
}

// override lifts a drain through the instance's data alone, because the settings could not be
// updated.
func (m *marking) override(ctx context.Context, cause error) (MarkResult, error) {
	var skip func(*Instance) bool
	// If even the replica is unreadable, the mark's timestamp usually overrides a record anyway.
	if s, err := m.settings().readReplica(ctx); err == nil {
		record, recorded := s.drains[drainKey(m.id)]
		if _, listed := s.drains[m.id]; recorded || listed {
			// Only this form can store the time of a mark.
			if i, err := m.readInstance(ctx); err != nil || i.Form != FormStrata {
				return MarkResult{}, fmt.Errorf("lift recorded drain of instance %s: %w", m.path,
					cause)
			}
			m.after = record.Since
			skip = func(i *Instance) bool { return !i.State.TakesCalls() && !i.hasDrainMark() }
		}
	}
	if err := m.store(ctx, skip); err != nil {
		return MarkResult{}, err
	}
	return MarkResult{NotDurable: cause}, nil
}

func (m *marking) settings() settingsStore {
	return settingsStore{tiers.Uncopied(m.tier), m.dir}
}

// updateSettings applies change to the service's settings. It gives up early if the instance's data
// can be written without a quorum instead.
func (m *marking) updateSettings(ctx context.Context, change func(*settings) bool) error {
	update := func(ctx context.Context) error { return m.settings().update(ctx, change) }
	if !m.tier.Contract(m.path).MinorityWritable {
		return update(ctx)
	}
	return tryWithQuorum(ctx, m.node, update)
}

// readInstance reads the instance, and retries until ctx ends.
func (m *marking) readInstance(ctx context.Context) (*Instance, error) {
	var i *Instance
	err := retry.Do(ctx, steps.Retryable, func() (err error) {
		i, _, err = fetchInstance(ctx, m.tier, m.path, m.id)
		return err
	})
	return i, err
}

// isRetained reports whether watchers list the instance although its znode is gone.
func (m *marking) isRetained(ctx context.Context) bool {
	w, err := Follow(ctx, m.node, m.dir)
	if err != nil {
		return false
	}
	defer w.Close()
	return w.Set().Get(m.id) != nil
}

// hasDrainMark reports whether the state may stem from an operator's drain. Other forms than
// FormStrata do not store who set the state.
func (i *Instance) hasDrainMark() bool {
	return i.State == Draining && (i.Form != FormStrata || i.markedByOperator())
}

// stampAfter returns the current time, or the first timestamp after t if another clock is ahead.
func stampAfter(t time.Time) time.Time {
	if now := stamp(time.Now()); now.After(t) {
		return now
	}
	return stamp(t.Add(time.Millisecond))
}
