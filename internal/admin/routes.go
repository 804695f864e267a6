package admin

import (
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
	// Effects lists the path prefixes that the change switches between Raft replication and gossip
	// replication (the eventual tier).
	Effects []RouteEffect `json:"effects,omitempty"`
	// Move is set if the change carries existing znodes over to their new tier. Otherwise they
	// stay in their previous tier, where clients can no longer see them.
	Move *coord.MovePlan `json:"move,omitempty"`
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

// RouteChange is a requested change to the cluster's routes.
type RouteChange struct {
	Set    []string // routes to add or replace, such as "/services=eventual"
	Remove []string // prefixes whose routes are removed
	Hide   bool     // allow the change even if it hides existing znodes
	Move   bool     // carry znodes to or from the eventual tier
	Dry    bool     // report the effects without applying the change
	// DiscardHidden allows a move to delete the hidden znodes in its destination.
	DiscardHidden bool
}

// routes serves GET /v1/routes.
func (h handler) routes(w http.ResponseWriter, r *http.Request) {
	s := h.monitor.currentStatus()
	if s.Role == RoleAgent {
		respondWith(h, w, r, h.cfg.Routes)
		return
	}
	httpjson.WriteIndented(w,
		RoutesAnswer{Routes: s.Routes, Since: s.RoutesSince})
}

// changeRoutes serves POST /v1/routes, which requires the header "Strata-Confirm: routes". A
// request with dry=true only reports the effects, and needs no confirmation.
func (h handler) changeRoutes(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	c := RouteChange{Set: q["set"], Remove: q["remove"], Hide: httpinput.Bool(r, "hide"),
		Move: httpinput.Bool(r, "move"), Dry: httpinput.Bool(r, "dry"),
		DiscardHidden: httpinput.Bool(r, "discard-hidden")}
	switch {
	case h.cfg.ChangeRoutes == nil:
		h.notImplemented(w, "route changes are not supported by this server")
		return
	case len(c.Set)+len(c.Remove) == 0:
		httpjson.Text(w, http.StatusBadRequest,
			"no route change specified: use ?set=PREFIX=TIER or ?remove=PREFIX")
		return
	case !c.Dry && !confirmed(w, r, "routes", "a route change can hide znodes from clients"):
		return
	}
	a, err := h.cfg.ChangeRoutes(r.Context(), c)
	if err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.WriteIndented(w, a)
}
