package config

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/tiers"
)

// trial is the tier of a value. If a staged release means this host, it shows the new value in the
// place of what the znode has. Fresh reads, and writes, are about the znode itself.
//
// What is not constant belongs to who reads the value: Bind, and then run.
type trial struct {
	tiers.Tier

	plans      *plans
	path       string
	host       stage.Host
	metrics    []metric         // of the program
	identities []tiers.Identity // that read the value
	ear        *ear             // the value's
	news       atomic.Bool      // the plan may have changed since learn

	at      tiers.Zxid     // of the plan that was read
	release *stage.Release // what the plan says of the path; nil: nothing
	change  int            // the number of the path in the release
	shown   *shown         // nil: the znode's own value
	since   tiers.Zxid     // the plan that has changed shown last
	refused string         // a release whose value this program does not take
	never   bool           // the znode is missing, and only a release that went back has had it
	reports *reports       // about release; nil if release is nil

	generation uint32 // tiers.Contract.Generation of the fields above
}

// shown is a new value.
type shown struct {
	release string
	data    []byte
	gone    bool       // there is to be none
	under   tiers.Zxid // the znode's Mzxid; 0: it does not exist
	list    int32      // the version of its access control list
}

func newTrial(node Node, t tiers.Tier, path string, e *ear) *trial {
	s := &trial{Tier: t, path: path, host: hostOf(node), ear: e}
	if g, ok := node.(*Group); ok {
		s.plans = g.plans
	} else {
		s.plans = newPlans(node)
	}
	s.news.Store(true)
	return s
}

// AddWatch also watches the plan. Both at once, as each waits for a member when none can be
// reached.
func (s *trial) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	plan := make(chan error, 1)
	go func() { plan <- s.plans.enter(s) }()
	err := errors.Join(s.Tier.AddWatch(path, scope, w), <-plan)
	if err != nil {
		s.Unwatch(w, "", tiers.ScopeAny)
	}
	return err
}

// Unwatch also ends the watch of the plan.
func (s *trial) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	s.setRelease(nil, 0)
	s.plans.leave(s)
	return s.Tier.Unwatch(w, path, scope)
}

func (s *trial) planChanged(ev tiers.Event) {
	s.news.Store(true)
	s.ear.Notify(ev)
}

// Read implements tiers.Tier.
func (s *trial) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Path != s.path || q.Fresh || q.Want > tiers.WantData {
		return s.Tier.Read(ctx, q)
	}
	if g := s.Contract(s.path).Generation; g != s.generation {
		s.generation, s.at, s.since = g, 0, 0
		s.setRelease(nil, 0)
		s.shown, s.refused, s.never = nil, "", false
		s.news.Store(true)
	}
	if s.news.Swap(false) {
		s.learn(ctx)
	}
	v, err := s.Tier.Read(ctx, q)
	missing := errors.Is(err, tiers.ErrNoNode)
	if err != nil && !missing || s.release == nil && s.since == 0 {
		return v, err
	}
	if err := s.choose(ctx, &v.Stat); err != nil {
		return tiers.View{}, err
	}
	s.never = s.never && missing
	switch x := s.shown; {
	case x == nil && s.never:
		return v, fmt.Errorf("%w: %w", errNever, err)
	case x == nil && missing, x != nil && x.gone:
		return v, &tiers.OpError{Op: "read", Path: s.path, Err: tiers.ErrNoNode}
	case x != nil:
		v.Data = x.data
		if !missing {
			v.Stat.Version++ // which it will be
		}
	}
	// A later choice is a later state of the value.
	v.Stat.Mzxid = max(v.Stat.Mzxid, s.since)
	return v, nil
}

// errNever says that a znode has never had a value but for some hosts, in a release that went back.
var errNever = errors.New("only a staged release has had it")

// learn takes in what the plan says of the path. If it can't be read, what is known still counts.
func (s *trial) learn(ctx context.Context) {
	data, at, err := s.plans.read(ctx)
	if err != nil {
		s.news.Store(true)
		s.ear.heard.Store(true) // so that it is tried again soon
		return
	}
	s.at = at
	s.setRelease(stage.Find(data, s.path))
}

// setRelease records the plan entry for the path, and stops reporting about the previous release.
func (s *trial) setRelease(r *stage.Release, change int) {
	if s.release != nil && (r == nil || r.Name != s.release.Name) {
		s.reports.close()
		s.reports = nil
	}
	if r != nil && s.reports == nil {
		s.reports = s.plans.newReports(s.host, r.Name, s.identities...)
	}
	s.release, s.change = r, change
}

// announce registers the value as a consumer that is not yet healthy.
func (s *trial) announce(ctx context.Context) {
	s.reports.publish(ctx, s.release, usage{changes: []int{s.change}})
}

// choose decides what is shown. is tells of the znode; zero: it is missing.
func (s *trial) choose(ctx context.Context, is *tiers.Stat) error {
	r, x := s.release, s.shown
	same := x != nil && r != nil && x.release == r.Name
	switch {
	case r != nil && r.State == stage.Staged && r.Has.Has(r.Name, s.host) && r.Name != s.refused:
		if !same || x.list != is.Aversion {
			data, err := s.plans.value(ctx, s.Tier, r, s.change, s.at)
			switch {
			case errors.Is(err, tiers.ErrNoNode):
				return nil // it has just ended: the next plan says how
			case errors.Is(err, errProtected):
				s.refuse(ctx, err)
				return nil
			case err != nil:
				return err
			}
			if s.announce(ctx); s.reports.denied {
				s.drop() // the controller could not see this canary fail
				return nil
			}
			s.shown = &shown{release: r.Name, data: data, gone: r.Changes[s.change].Deleted}
			s.since = s.at
		}
		s.shown.under, s.shown.list = is.Mzxid, is.Aversion
	case same && r.State == stage.Done && is.Mzxid == x.under:
		// What an agent has of the znode may be older than the end of the release.
	default:
		s.drop()
	}
	return nil
}

// drop goes back to the znode's own value.
func (s *trial) drop() {
	if x := s.shown; x != nil {
		s.shown, s.since = nil, s.at
		s.never = x.under == 0 && !x.gone
	}
}

// refuse leaves this program with the znode's own value until the release has ended, and tells why.
func (s *trial) refuse(ctx context.Context, why error) {
	s.reports.fail(ctx, s.release, why)
	s.announce(ctx)
	s.refused = s.release.Name
	s.drop()
	s.ear.Notify(tiers.Event{}) // it is to be read again
}
