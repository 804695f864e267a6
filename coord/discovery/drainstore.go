package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// addDrain stores a drain under key, and retries until ctx ends. It reports whether the drain is
// forced, which it also is if it replaces a forced one. It fails with tiers.ErrTooLarge, and
// changes nothing, if the drain cannot be made to fit.
func (st settingsStore) addDrain(
	ctx context.Context, key string, record drainRecord, force bool,
) (forced bool, err error) {
	err = st.modify(ctx, func(s *settings) (bool, error) {
		if s.drains == nil {
			s.drains = make(map[string]drainRecord)
		}
		kind, previous := servicedir.Expiring, s.drains[key]
		if force || previous.isForced() {
			kind = servicedir.Forced
		}
		record.Since = kind.Stamp(record.Since)
		s.drains[key] = record
		return true, st.fitDrain(ctx, s, key)
	})
	return record.isForced(), err
}

// fitDrain shrinks s to maxSettingsBytes after the drain with the key added has been put into it.
// If it fails, s must not be stored.
//
// The drains of replaced instances stay for an hour, and those that releases up to 0.9.0 stored
// stay indefinitely; see servicedir.DrainKind. Nothing distinguishes such an instance from one that
// is restarting, so fitDrain drops as few drains as possible, and the oldest first. It keeps:
//
//   - Forced drains, which are meant for unregistered instances.
//   - The drains of instances that callers would otherwise use: see [instanceListing].
//   - Drains that are more recent than the listing, because their instances may have registered at
//     another member since.
//
// Each attempt of the compare-and-set lists the instances after it has read the settings, so a
// concurrent drain is never judged by an earlier listing.
func (st settingsStore) fitDrain(ctx context.Context, s *settings, added string) error {
	// Always count the policy, so that a service with full settings can still be made fail-closed.
	data, err := json.Marshal(settingsDocument{FailClosed: true, Drains: s.drains})
	if err != nil || len(data) <= maxSettingsBytes {
		return err
	}
	tooLarge := &tiers.TooLargeError{Size: len(data), Limit: maxSettingsBytes}
	listing, err := st.listInstances(ctx)
	if err != nil {
		// err must not be wrapped, or callers would mistake the failure for a missing quorum or
		// instance.
		return fmt.Errorf("the service's settings are full, and no drain was dropped because its instances could not be listed (%s); retry, or undo obsolete drains: %w",
			err.Error(), tooLarge)
	}
	var droppable []string
	for key, d := range s.drains {
		recent := time.Since(d.Since).Abs() < listing.staleness
		if key != added && !d.isForced() && !listing.keys[key] && !recent {
			droppable = append(droppable, key)
		}
	}
	slices.SortFunc(droppable, func(a, b string) int {
		return cmp.Or(s.drains[a].Since.Compare(s.drains[b].Since), cmp.Compare(a, b))
	})
	size := len(data)
	for _, key := range droppable {
		entry, err := json.Marshal(map[string]drainRecord{key: s.drains[key]})
		if err != nil {
			return err
		}
		delete(s.drains, key)
		size -= len(entry) - len("{}") + len(",")
		if size <= maxSettingsBytes {
			return nil
		}
	}
	return fmt.Errorf("the service's settings are full of drains that are forced or still needed; undo some drains, or give a shorter reason: %w",
		tooLarge)
}

// instanceListing identifies the instances of a service that callers can use unless they are
// drained: the registered ones or, if there are none, the lost ones that are the last resort.
type instanceListing struct {
	keys      map[string]bool // by drainKey
	staleness time.Duration
}

// listInstances reads the service's listing. It retries for at most quorumTimeout.
func (st settingsStore) listInstances(ctx context.Context) (listing instanceListing, err error) {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	err = retry.Do(ctx, retry.Transient, func() (err error) {
		listing, err = st.readListing(ctx)
		return err
	})
	return listing, err
}

func (st settingsStore) readListing(ctx context.Context) (instanceListing, error) {
	ids, staleness, err := servicedir.ListInstances(ctx, st.tier, st.dir)
	if err == nil && len(ids) == 0 {
		ids, err = st.readLastResort(ctx)
	}
	if err != nil {
		return instanceListing{}, err
	}
	listing := instanceListing{keys: make(map[string]bool, len(ids)), staleness: staleness}
	for _, id := range ids {
		listing.keys[drainKey(id)] = true
	}
	return listing, nil
}

// readLastResort returns the IDs of the lost instances that callers would use if the service had
// neither drains nor registered instances.
func (st settingsStore) readLastResort(ctx context.Context) (ids []string, err error) {
	v, err := st.tier.Read(ctx, tiers.Query{Path: st.dir, Want: tiers.WantLosses, Fresh: true})
	// Any other error means that the tier does not track lost instances.
	if errors.Is(err, tiers.ErrNoAuth) || retry.Transient(err) || err != nil && ctx.Err() != nil {
		return nil, err
	}
	g, now := newGuard(1), time.Now()
	g.confirm(v.Losses, now)
	for _, l := range g.protect(new(settings), (*Instance).Ready, 0, nil, now) {
		ids = append(ids, l.id)
	}
	return ids, nil
}
