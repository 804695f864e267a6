package coord

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/internal/membership"
)

// agreement holds the settings that all members of the cluster share, as this member uses them, and
// finds them.
//
// Before a cluster has decided, it is what decide finds from what the members tell each other. From
// then on it is what the log says; a copy in the data directory tells it to a start that can't
// reach a majority.
type agreement struct {
	self      string
	log       *slog.Logger
	belonging *membership.Affiliation
	greeter   *membership.Greeter
	// canRoute returns why this program can't follow routes.
	canRoute func([]Route) error
	// the member belonged to a cluster when it started; constant once the tiers are open
	old bool

	// by Config: no routes, or no timeouts, if it leaves them to the cluster. Constant
	told ClusterSettings
	own  ClusterSettings // what the member begins with. Constant
	// changed has an element when runs has changed and is to be noted in the data directory.
	// Capacity 1.
	changed chan struct{}
	// valid ends when this member can't be part of its cluster; the cause says why.
	valid  context.Context
	refuse context.CancelCauseFunc

	// kept is the revision that the data directory has.
	kept atomic.Uint64

	mu   sync.Mutex      // held while the tiers take settings over
	runs ClusterSettings // guarded by mu
	// take has the tiers take settings over, in the place of others; nil before they are open.
	// Guarded by mu.
	take func(was, now *ClusterSettings) error
	shut func(why error) // has them refuse everything; likewise
	// dispute keeps this member from forming a cluster with others; nil: nothing does. Guarded by
	// mu.
	dispute error
}

// toldOf returns what a Config says of the cluster's settings. It must not be complete yet.
func toldOf(c *Config) (told ClusterSettings, err error) {
	if len(c.Routes) > 0 {
		if told.Routes, err = completeRoutes(c.Routes); err != nil {
			return told, err
		}
	}
	if c.Tick > 0 || c.MinSessionTimeout > 0 || c.MaxSessionTimeout > 0 {
		done := *c
		if err := done.complete(); err != nil {
			return told, err
		}
		told.setTimeouts(timeouts{done.Tick, done.MinSessionTimeout, done.MaxSessionTimeout})
	}
	return told, nil
}

// newAgreement begins with what the data directory has noted, or else with the Config, which is
// complete.
func newAgreement(c *Config, told ClusterSettings, noted []byte) (*agreement, error) {
	a := &agreement{
		self: c.Name, log: c.Logger, canRoute: c.canRoute, told: told,
		changed: make(chan struct{}, 1),
	}
	a.valid, a.refuse = context.WithCancelCause(context.Background())
	a.own = ClusterSettings{Routes: c.Routes}
	a.own.setTimeouts(timeouts{c.Tick, c.MinSessionTimeout, c.MaxSessionTimeout})
	a.runs = a.own.clone()
	if len(noted) == 0 {
		return a, nil
	}
	was, err := decodeSettings(noted)
	switch {
	case err != nil:
		return nil, err
	case was.Revision > 0:
		a.runs = was
		return a, nil
	}
	// Nobody has decided: what is told counts, if it shows the same znodes. decide refuses it
	// otherwise.
	if len(told.Routes) == 0 || len(differences(told.Routes, was.Routes, sameTree)) > 0 {
		a.runs.Routes = was.Routes
	}
	if told.timeouts() == (timeouts{}) {
		a.runs.setTimeouts(was.timeouts())
	}
	return a, nil
}

// now returns the settings that the member uses.
func (a *agreement) now() ClusterSettings {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.runs.clone()
}

// heed takes in what other members say, as long as the cluster has decided nothing that this one
// knows of. Errors: those of decide.
func (a *agreement) heed(me offer, others []offer) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	me.Runs = a.runs
	s, err := decide(&me, others)
	if dispute := (*DisputeError)(nil); errors.As(err, &dispute) && (a.dispute == nil ||
		a.dispute.Error() != err.Error()) {
		a.log.Warn("no cluster can be formed", "err", err)
		a.dispute = err
	}
	if err != nil {
		return err
	}
	a.dispute = nil
	return a.set(&s)
}

// decided takes over what the cluster has decided, unless it is old. The first decision that this
// member learns must fit what it was told.
func (a *agreement) decided(s *ClusterSettings) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case s.Revision <= a.runs.Revision:
		return nil
	case a.runs.Revision == 0 && len(a.told.Routes) > 0 && len(differences(a.told.Routes,
		s.Routes, sameTree)) > 0:
		return &RoutesError{Told: a.told.Routes, Cluster: s.Routes}
	}
	return a.set(s)
}

// set has the tiers take settings over, if they are new, and says where they are not what this
// member was told. Callers hold mu.
func (a *agreement) set(s *ClusterSettings) error {
	news := s.Revision != a.runs.Revision
	if a.valid.Err() != nil {
		return nil
	}
	if !news && len(differences(s.Routes, a.runs.Routes, sameReads)) == 0 &&
		s.timeouts() == a.runs.timeouts() {
		return nil
	}
	if a.take != nil {
		if err := a.take(&a.runs, s); err != nil {
			return err
		}
	}
	a.runs = s.clone()
	if news {
		a.warn()
	}
	select {
	case a.changed <- struct{}{}:
	default:
	}
	return nil
}

// warn logs cluster settings that are unadvisable or differ from this member's configuration. The
// caller holds mu.
func (a *agreement) warn() {
	warnSmallStaleness(a.log, a.runs.Routes)
	if a.runs.Revision == 0 {
		return
	}
	if len(a.told.Routes) > 0 {
		for _, d := range differences(a.told.Routes, a.runs.Routes, sameReads) {
			a.log.Warn("this member was told another route than its cluster has, which counts: "+
				"tell it the cluster's, or none",
				"prefix", d.prefix, "told", d.a, "cluster", d.b)
		}
	}
	if t := a.told.timeouts(); t != (timeouts{}) && t != a.runs.timeouts() {
		a.log.Warn("this member was told other timeouts of sessions than its cluster has, which "+
			"count until all members are told the same new ones",
			"told", t, "cluster", a.runs.timeouts())
	}
}

// open has take and shut called from now on; take at first with what the member runs with.
func (a *agreement) open(take func(was, now *ClusterSettings) error, shut func(why error)) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := context.Cause(a.valid); err != nil {
		return err
	}
	a.take, a.shut = take, shut
	a.warn()
	return take(&a.runs, &a.runs)
}

// stop says that this member can't be part of its cluster: from now on it shows nothing.
func (a *agreement) stop(why error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.valid.Err() != nil {
		return
	}
	a.refuse(why)
	if a.shut != nil {
		a.log.Error("this member serves nobody", "err", why)
		a.shut(why)
	}
}

// trouble tells what keeps this member from serving; nil: nothing does.
func (a *agreement) trouble() error {
	if err := context.Cause(a.valid); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dispute
}
