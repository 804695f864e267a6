package coord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// closedFor bounds the time that paths stay closed while all members confirm it.
const closedFor = 10 * time.Second

// rerouter changes the routes of the cluster where this member leads, and takes part where another
// one does.
type rerouter struct {
	self      string
	log       *slog.Logger
	strong    *strong.Tier
	routing   *routing
	roster    *membership.Roster
	greeter   *membership.Greeter
	agreement *agreement
	governor  *governor
	turns     *membership.ChangeLock
}

// routesCall is a RouteChange on its way to the leader, in JSON.
type routesCall struct {
	_msgpack struct{} `msgpack:",as_array"`
	Change   []byte
}

// planText is a RoutePlan on its way from the leader.
type planText struct {
	Settings ClusterSettings `json:"settings"`
	Effects  []RouteEffect   `json:"effects"`
}

// change is ChangeRoutes at the leader. Nobody is taken in meanwhile.
func (r *rerouter) change(ctx context.Context, call *routesCall) *peerrpc.Reply {
	var c RouteChange
	if err := json.Unmarshal(call.Change, &c); err != nil {
		return peerrpc.Reject(fmt.Errorf("%w: %w", tiers.ErrBadArguments, err))
	}
	if !r.strong.Leads() {
		return &peerrpc.Reply{Again: true}
	}
	release, err := r.turns.Acquire(ctx)
	if err != nil {
		return peerrpc.Reject(err)
	}
	defer release()
	select {
	case r.governor.changing <- struct{}{}:
		defer func() { <-r.governor.changing }()
	case <-ctx.Done():
		return peerrpc.Reject(fmt.Errorf("%w: the settings of the cluster are being decided",
			tiers.ErrUnavailable))
	}
	t, err := r.reroute(ctx, &c)
	if err != nil {
		return peerrpc.Reject(err)
	}
	b, err := json.Marshal(t)
	if err != nil {
		return peerrpc.Reject(err)
	}
	return &peerrpc.Reply{Data: b}
}

// reroute carries a change out. Callers have filled changing.
func (r *rerouter) reroute(ctx context.Context, c *RouteChange) (*planText, error) {
	was := r.agreement.now()
	switch {
	case was.Revision == 0:
		return nil, fmt.Errorf("%w: the cluster has not decided its routes yet: raise its level "+
			"first, with \"strata upgrade\"", tiers.ErrBadArguments)
	case len(was.Closed) > 0:
		return nil, fmt.Errorf("%w: an earlier change is being taken back: ask again in a "+
			"moment", tiers.ErrReconfigInProgress)
	}
	now := was.clone()
	var err error
	if now.Routes, err = c.apply(was.Routes); err != nil {
		return nil, err
	}
	if err := r.agreement.canRoute(now.Routes); err != nil {
		return nil, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	now.Since = time.Now().Round(time.Millisecond).UTC()
	call := &surveyCall{From: was.Routes, To: now.Routes}
	ds := differences(was.Routes, now.Routes, sameTree)
	plan := RoutePlan{Routes: now.Routes}
	if len(ds) > 0 {
		if plan.Effects, err = r.survey(ctx, call); err != nil {
			return nil, err
		}
	}
	if c.Dry {
		return &planText{now, plan.Effects}, nil
	}
	if err := r.routing.refusal(&plan, c.Hide); err != nil {
		return nil, err
	}
	term := r.strong.Status().Term
	if len(ds) > 0 {
		closed := was.clone()
		closed.Revision++
		for _, d := range ds {
			closed.Closed = append(closed.Closed, d.prefix)
		}
		if err := r.governor.commit(&closed); err != nil {
			return nil, err
		}
		call.Closed, now.Revision = closed.Revision, closed.Revision
		plan.Effects, err = r.surveyClosed(ctx, call)
		if err == nil {
			err = r.routing.refusal(&plan, c.Hide)
		}
		if err != nil {
			return nil, errors.Join(err, r.governor.reopen())
		}
	}
	if r.strong.Status().Term != term {
		return nil, errors.New("the leader has changed meanwhile: look at the routes, and ask " +
			"again")
	}
	now.Revision++
	if err := r.governor.commit(&now); err != nil {
		return nil, err
	}
	r.log.Info("changed the routes of the cluster", "routes", now.Routes)
	return &planText{now, plan.Effects}, nil
}

// surveyClosed asks until all members have closed the paths, or the time is over.
func (r *rerouter) surveyClosed(ctx context.Context, call *surveyCall) ([]RouteEffect, error) {
	ctx, cancel := context.WithTimeout(ctx, closedFor)
	defer cancel()
	for {
		effects, err := r.survey(ctx, call)
		if err == nil || ctx.Err() != nil || !r.strong.Leads() {
			return effects, err
		}
		select {
		case <-ctx.Done():
		case <-time.After(50 * time.Millisecond):
		}
	}
}
