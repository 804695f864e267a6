package admin

import (
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// RoutesAnswer is the response of /v1/routes. Fields may be added.
type RoutesAnswer struct {
	Routes clusterconf.Routes `json:"routes"` // the current routes, or the proposed ones in a dry run
	// Since is when the cluster adopted these routes. It is nil in a dry run, or if the cluster has
	// not committed any routes yet.
	Since *time.Time `json:"since"`
	// ChangeLogs describes the routes' change logs. It is nil in the response to a change.
	ChangeLogs []coord.ChangeLogStatus `json:"change_logs,omitempty"`
	// Effects lists the path prefixes that the change switches between Raft replication and gossip
	// replication (the eventual tier).
	Effects []RouteEffect `json:"effects,omitempty"`
	// Move is set if the change carries existing znodes over to their new tier. Otherwise they
	// stay in their previous tier, where clients can no longer see them.
	Move *coord.MovePlan `json:"move,omitempty"`
}

// RoutesOf returns the routes in the status of a member.
func RoutesOf(s *Status) RoutesAnswer {
	return RoutesAnswer{Routes: s.Routes, Since: s.RoutesSince, ChangeLogs: s.ChangeLogs}
}

// RouteEffect describes how a route change affects the paths under a prefix, excluding those that a
// longer prefix matches.
type RouteEffect struct {
	Prefix string `json:"prefix"`
	From   string `json:"from"` // the previous tier
	To     string `json:"to"`   // the new tier
	// Hidden is the number of znodes that stay in the previous tier's storage, so that clients can
	// no longer see them.
	Hidden     int      `json:"hidden"`
	Ephemerals int      `json:"ephemerals"` // number of hidden znodes that are ephemeral
	Sessions   []string `json:"sessions"`   // sessions that own the hidden ephemeral znodes
	Appear     int      `json:"appear"`     // znodes in the new tree that become visible
}

// routes serves GET /v1/routes.
func (h *handler) routes(w http.ResponseWriter, r *http.Request) {
	s := h.monitor.currentStatus()
	if s.Role == RoleAgent {
		o, err := h.cfg.Overview(r.Context())
		respond(w, o.Routes, err)
		return
	}
	httpjson.WriteIndented(w, RoutesOf(&s))
}

// changeRoutes serves POST /v1/routes, which requires the header "Strata-Confirm: routes". A
// request with dry=true only reports the effects, and needs no confirmation.
func (h *handler) changeRoutes(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	switch {
	case len(q["set"])+len(q["remove"]) == 0:
		httpjson.Text(w, http.StatusBadRequest,
			"no route change specified: use ?set=PREFIX=TIER or ?remove=PREFIX")
		return
	case !httpinput.Bool(r, "dry") &&
		!confirmed(w, r, "routes", "a route change can hide znodes from clients"):
		return
	}
	a, err := h.runRouteChange(r)
	if err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.WriteIndented(w, a)
}

// runRouteChange makes the change that the parameters of r describe.
func (h *handler) runRouteChange(r *http.Request) (a RoutesAnswer, err error) {
	node, err := h.cfg.Node()
	if err != nil {
		return a, err
	}
	change := coord.RouteChange{
		Remove: r.URL.Query()["remove"], Hide: httpinput.Bool(r, "hide"),
		Move: httpinput.Bool(r, "move"), Dry: httpinput.Bool(r, "dry"),
		DiscardHidden: httpinput.Bool(r, "discard-hidden"),
	}
	for _, spec := range r.URL.Query()["set"] {
		route, err := clusterconf.ParseRoute(spec)
		if err != nil {
			return a, fmt.Errorf("%q: %w", spec, err)
		}
		change.Set = append(change.Set, route)
	}
	plan, err := node.ChangeRoutes(r.Context(), change)
	if err != nil {
		return a, err
	}

	a = planJSON(plan)
	switch {
	case change.Dry:
	case h.monitor.currentStatus().Role == RoleAgent:
		o, _ := h.cfg.Overview(r.Context()) // the change has succeeded, even if its time stays unknown
		a.Since = o.Routes.Since
	default:
		a.Since = new(node.Settings().Since)
	}
	return a, nil
}

// planJSON converts plan. Empty lists in it become arrays instead of null.
func planJSON(plan coord.RoutePlan) RoutesAnswer {
	a := RoutesAnswer{Routes: plan.Routes, Move: plan.Move}
	for _, e := range plan.Effects {
		x := RouteEffect{Prefix: e.Prefix, From: e.From, To: e.To, Hidden: e.Hidden,
			Ephemerals: e.Ephemerals, Appear: e.Appear, Sessions: []string{}}
		for _, id := range e.Sessions {
			x.Sessions = append(x.Sessions, id.String())
		}
		a.Effects = append(a.Effects, x)
	}
	if m := a.Move; m != nil {
		m.Obstacles, m.Gaps = append([]string{}, m.Obstacles...), append([]string{}, m.Gaps...)
		m.Clients = append([]coord.AffectedClient{}, m.Clients...)
	}
	return a
}
