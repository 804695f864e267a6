package discovery

import (
	"bytes"
	"context"
	"errors"
	"reflect"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// drainMark is what a registration remembers while an operator has drained its instance, so that it
// can restore the instance's own state afterwards.
type drainMark struct {
	// ownState and ownWhy are the state and reason that the application had set before the
	// operator's drain.
	ownState State
	ownWhy   string
	// recorded is true once the operator's drain has been seen in the service's settings.
	recorded bool
}

// begin saves the state that the application had set, before an operator's drain replaces it.
func (d *drainMark) begin(previous *Instance) {
	d.recorded = false
	switch {
	case previous.By == byCheck:
		d.ownState, d.ownWhy = Passing, ""
	case !previous.markedByOperator():
		d.ownState, d.ownWhy = previous.State, previous.Why
	}
}

// end restores the instance's own state after an operator has ended a drain. It takes the latest
// result of the health check into account.
func (d *drainMark) end(next *Instance, checked State) {
	switch {
	case !checked.TakesCalls():
		next.State, next.By, next.Why = checked, byCheck, ""
	case !d.ownState.TakesCalls():
		next.State, next.By, next.Why = d.ownState, "", d.ownWhy
	case next.State == Passing && (d.ownState == Warning || checked == Warning):
		// Restore the Warning state, but leave the operator as its author (Instance.By): only an
		// operator's state overrides a drain that is still in the service's settings. Also keep the
		// saved state in d, because the next drain would not save a state with an operator as
		// author.
		next.State, next.Why = Warning, d.ownWhy
		d.recorded = false
		return
	}
	*d = drainMark{}
}

// followRecordedDrain takes the instance out of the Draining state if an operator has deleted its
// drain from the service's settings. [Mark] cannot reset the state of an instance that is not
// registered, which would otherwise register again as Draining. This check runs after the
// instance's znode is written, so a concurrent Mark either finds that znode or has already updated
// the settings.
func (r *Registration) followRecordedDrain(ctx context.Context) error {
	r.mu.Lock()
	is, registered := r.is, r.registered
	r.mu.Unlock()
	if !registered || is.State != Draining || !is.markedByOperator() {
		return nil
	}
	var s *settings
	err := tryWithQuorum(ctx, r.node, func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, replicaTimeout) // pending updates wait for this
		defer cancel()
		s, _, err = settingsStore{r.tier, steps.Parent(r.path)}.read(ctx)
		return err
	})
	r.updating.Lock()
	defer r.updating.Unlock()
	if err != nil {
		if r.drain.recorded {
			return err
		}
		return nil
	}
	was, checked := r.desired()
	if _, ok := s.drains[drainKey(was.ID)]; ok {
		r.drain.recorded = true
		return nil
	}
	if !r.drain.recorded || was.State != Draining || !was.markedByOperator() {
		return nil
	}
	next := was.clone()
	next.State, next.Since, next.By, next.Why = Passing, stampAfter(was.Since), "", ""
	r.drain.end(&next, checked)
	_, err = r.setDesired(&was, &next)
	return err
}

// adoptExternalMark checks whether an operator has changed the instance's state with [Mark], and
// adopts that state instead of overwriting it. It is passed the data that the registration wrote
// and the znode's current metadata.
func (r *Registration) adoptExternalMark(ctx context.Context, want *wanted, at *tiers.Stat) error {
	if at.Mzxid == r.seen.Mzxid {
		return nil
	}
	v, err := r.tier.Read(ctx, tiers.Query{Path: r.path, Want: tiers.WantData})
	switch {
	case errors.Is(err, tiers.ErrNoNode), errors.Is(err, tiers.ErrNoAuth):
		r.seen = *at
		return nil
	case err != nil:
		return err
	}
	r.seen = v.Stat
	if !bytes.Equal(v.Data, want.data) {
		r.applyMark(v.Data)
	}
	return nil
}

// applyMark adopts the state in the given znode data, if an operator set it.
func (r *Registration) applyMark(found []byte) {
	r.updating.Lock()
	defer r.updating.Unlock()
	was, checked := r.desired()
	stored, ok := decode(was.ID, found)
	if !ok || stored.Form != was.Form || !isMark(&was, &stored) {
		return
	}
	next := was.clone()
	next.State, next.Since, next.By, next.Why = stored.State, stored.Since, stored.By, stored.Why
	switch {
	case stored.State == Draining:
		r.drain.begin(&was)
	case stored.State.TakesCalls():
		r.drain.end(&next, checked)
	default:
		r.drain = drainMark{}
	}
	n, err := r.setDesired(&was, &next)
	if err != nil || !sameInstance(was.ID, found, next.Data) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.change == n { // the znode already holds this state
		r.written = n
	}
}

// sameInstance reports whether a and b decode to the same instance.
func sameInstance(id string, a, b []byte) bool {
	x, _ := decode(id, a)
	y, _ := decode(id, b)
	x.Data, y.Data = nil, nil
	return reflect.DeepEqual(x, y)
}
