package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Get reads the current registration of one instance. It fails with strata.ErrNoNode if the
// instance is not registered.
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

// Mark sets the state of an instance as an operator. The arguments by and why are the operator's
// name and reason, which every client can read.
//
// The state Draining takes the instance out of service until Mark is called with Passing or
// Warning. The drain is recorded in the service's [Settings], so it survives health changes,
// updates and re-registration, and works for znode data in any format. Ending it restores the
// instance's own state, and does not require the instance to be registered.
//
// The drain also ends once the cluster's leader has seen the instance unregistered for an hour,
// unless it was made with [MarkOptions.Force]. Until then, it applies to any new instance with the
// same ID, which defaults to the address.
//
// If a drain does not fit into the settings, Mark drops the oldest drains of unregistered
// instances, as few as needed, but none that was made with [MarkOptions.Force]. If that frees too
// little space, or if the instances cannot be listed, it changes nothing and fails with
// strata.ErrTooLarge.
//
// The state is also written to the instance's znode, for readers that do not know settings. That
// copy lasts until the instance's process sets another state or registers anew. For states other
// than Draining, Mark writes only this copy. It also falls back to the copy if the settings cannot
// be written for another reason than their size, such as a missing quorum. It then returns an error
// that wraps the reason, unless the tier has no settings at all. Use [MarkWith] to distinguish that
// case from a failure.
//
// Mark retries until ctx ends. It fails with strata.ErrNoNode if the instance is unknown, and with
// strata.ErrBadArguments if the state can be stored neither in the settings nor in the instance's
// znode: see [FormOther].
func Mark(
	ctx context.Context, node Reader, dir, id string, state State, by, why string,
) error {
	result, err := MarkWith(ctx, node, dir, id, state, MarkOptions{By: by, Why: why})
	if cause := result.NotDurable; cause != nil && !errors.Is(cause, tiers.ErrContract) {
		return fmt.Errorf("mark instance %s/%s: its state has changed, but the change is not durable: repeat the call once this is resolved: %w",
			dir, id, cause)
	}
	return err
}

// MarkOptions are the optional arguments of [MarkWith].
type MarkOptions struct {
	By  string // the operator, truncated to 64 bytes
	Why string // the reason, truncated to 256 bytes
	// Force records a drain even if the instance is not registered. A forced drain lasts until it
	// is undone, and stays forced if it is repeated without this option.
	Force bool
}

// MarkResult describes a successful [MarkWith].
type MarkResult struct {
	// NotDurable is nil if a drain, or its removal, was stored in the service's settings. Otherwise
	// it is the reason why only the instance's znode was changed, such as a missing quorum. The
	// operator should then repeat the call later.
	NotDurable error
	// Forced reports that the stored drain lasts until it is undone, because this call or an
	// earlier one had [MarkOptions.Force].
	Forced bool
}

// MarkWith is like [Mark], but takes options and reports whether the change was stored so that it
// survives a new registration of the instance.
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

// drain takes the instance out of service. It records the drain in the service's settings, and also
// sets the state in the instance's znode.
func (m *marking) drain(ctx context.Context, force bool) (MarkResult, error) {
	i, err := m.readInstance(ctx)
	switch {
	case errors.Is(err, tiers.ErrNoNode) && (force || m.isRetained(ctx)):
	// The instance exists but is unreadable. Proceed, because the service's ACL, not the
	// instance's, decides who may drain it.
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
	forced := false
	recordErr := m.updateSettings(ctx, func(ctx context.Context) (err error) {
		forced, err = m.settings().addDrain(ctx, drainKey(m.id), record, force)
		return err
	})
	switch {
	case recordErr == nil:
		// The drain is already stored in the settings, so writing it to the instance's znode is
		// best effort. Do not overwrite a state that already keeps calls away, because ending the
		// drain could not restore that state.
		_ = m.store(ctx, func(i *Instance) bool {
			return !i.State.TakesCalls() && i.By == ""
		})
		return MarkResult{Forced: forced}, nil
	case errors.Is(recordErr, tiers.ErrTooLarge):
		return MarkResult{}, fmt.Errorf("drain instance %s: %w", m.path, ctxerr.Add(ctx, recordErr))
	case i == nil, i.Form == FormOther && !errors.Is(recordErr, tiers.ErrContract):
		return MarkResult{}, fmt.Errorf("drain instance %s: %w", m.path, recordErr)
	}
	if err := m.store(ctx, nil); err != nil {
		return MarkResult{}, err
	}
	return MarkResult{NotDurable: recordErr}, nil
}

// lift ends an operator's drain. It deletes the drain from the service's settings, if it is there,
// and resets the state in the instance's znode.
func (m *marking) lift(ctx context.Context) (MarkResult, error) {
	recorded := false
	err := m.updateSettings(ctx, func(ctx context.Context) error {
		return m.settings().update(ctx, func(s *settings) bool {
			before := len(s.drains)
			delete(s.drains, drainKey(m.id))
			delete(s.drains, m.id) // the hash that GetSettings lists
			recorded = recorded || len(s.drains) < before
			return len(s.drains) < before
		})
	})
	switch {
	case errors.Is(err, tiers.ErrNoAuth):
		return MarkResult{}, fmt.Errorf("undrain instance %s: %w", m.path, err)
	case err != nil:
		return m.override(ctx, err)
	case !recorded || m.state != Passing:
		return MarkResult{}, m.store(ctx, nil)
	}
	err = m.store(ctx, func(i *Instance) bool { return !i.hasDrainMark() })
	// Ignore errors that mean that the instance's znode holds no Draining state to reset: the znode
	// is missing, its format cannot hold a state, or it is protected and showed no drain.
	if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrBadArguments) ||
		errors.Is(err, tiers.ErrNoAuth) && !m.sawDrainMark {
		err = nil
	}
	return MarkResult{}, err
}

// override ends a drain when the service's settings cannot be updated. It writes a newer state to
// the instance's znode, which takes precedence over the drain in the settings.
func (m *marking) override(ctx context.Context, cause error) (MarkResult, error) {
	var skip func(*Instance) bool
	// Check whether the member's replica of the service's settings lists a drain for this instance.
	// If the replica is unreadable, write the new state anyway: its timestamp is usually later than
	// that of any stored drain, so it takes precedence.
	if s, err := m.settings().readReplica(ctx); err == nil {
		record, recorded := s.drains[drainKey(m.id)]
		if _, listed := s.drains[m.id]; recorded || listed {
			// Only Strata's own format stores when a state was set, which is needed to override the
			// drain.
			if i, err := m.readInstance(ctx); err != nil || i.Form != FormStrata {
				return MarkResult{}, fmt.Errorf(
					"undrain instance %s: update the service's settings: %w", m.path, cause)
			}
			m.after = record.since()
			skip = func(i *Instance) bool { return !i.State.TakesCalls() && !i.hasDrainMark() }
		}
	}
	if err := m.store(ctx, skip); err != nil {
		return MarkResult{}, err
	}
	return MarkResult{NotDurable: cause}, nil
}

func (m *marking) settings() settingsStore {
	return settingsStore{tiers.Uncached(m.tier), m.dir}
}

// updateSettings calls a function that updates the service's settings, which requires a quorum. If
// the instance's znode is writable without a quorum, updateSettings waits for one only briefly, so
// that the caller can fall back to writing that znode.
func (m *marking) updateSettings(ctx context.Context, update func(context.Context) error) (err error) {
	defer func() {
		if retry.Transient(err) {
			m.attempts.Record(ctx, err)
		}
	}()
	if !m.tier.Contract(m.path).MinorityWritable {
		return update(ctx)
	}
	return tryWithQuorum(ctx, m.node, update)
}

// readInstance reads the instance, and retries until ctx ends.
func (m *marking) readInstance(ctx context.Context) (*Instance, error) {
	var i *Instance
	err := retry.Do(ctx, retry.Transient, func() (err error) {
		i, _, err = fetchInstance(ctx, m.tier, m.path, m.id)
		return err
	})
	return i, err
}

// isRetained reports whether watchers still list the instance although its znode is gone.
func (m *marking) isRetained(ctx context.Context) bool {
	if l, ok := m.node.(servicedir.InstanceLister); ok && l.ListsInstance(ctx, m.id) {
		return true
	}
	w, err := Follow(ctx, m.node, m.dir)
	if err != nil {
		return false
	}
	defer w.Close()
	return w.Set().Get(m.id) != nil
}

// hasDrainMark reports whether the instance is draining and an operator may have set that state.
// Only Strata's own format stores who set it, so any drain counts in other formats.
func (i *Instance) hasDrainMark() bool {
	return i.State == Draining && (i.Form != FormStrata || i.markedByOperator())
}

// stampAfter returns a timestamp that is later than t. That is the current time, unless t comes
// from a clock that is ahead.
func stampAfter(t time.Time) time.Time {
	if now := stamp(time.Now()); now.After(t) {
		return now
	}
	return stamp(t.Add(time.Millisecond))
}
