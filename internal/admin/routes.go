package admin

import (
	"net/http"
	"time"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

// RoutesAnswer is the response of /v1/routes. Fields may be added.
type RoutesAnswer struct {
	Routes []Route `json:"routes"` // the current routes, or the proposed ones in a dry run
	// Since is when the cluster adopted these routes. It is nil in a dry run, or if the cluster has
	// not committed any routes yet.
	Since *time.Time `json:"since"`
	// Effects lists the path prefixes that the change switches between Raft replication and gossip
	// replication (the eventual tier).
	Effects []RouteEffect `json:"effects,omitempty"`
	// Move is set if the change carries existing znodes over to their new tier. Otherwise they
	// stay in their previous tier, where clients can no longer see them.
	Move *MovePlan `json:"move,omitempty"`
}

// MovePlan describes the znodes that a route change moves to another tier.
type MovePlan struct {
	Znodes     int `json:"znodes"`
	Ephemerals int `json:"ephemerals"` // how many of the znodes are ephemeral
	Sessions   int `json:"sessions"`   // the number of sessions that own them
	Bytes      int `json:"bytes"`      // the size of the znodes' paths, data and ACLs
	Discarded  int `json:"discarded"`  // hidden znodes in the destination; see RouteChange
	// Obstacles lists the reasons why the move would be refused.
	Obstacles []string `json:"obstacles"`
	// Clients lists the clients that recently sent requests to these paths that depend on the
	// strong tier's guarantees. Gaps explains why that list may be incomplete.
	Clients []AffectedClient `json:"clients"`
	Gaps    []string         `json:"gaps"`
	// DisabledRules lists the prefixes of the validation rules that stop applying to the moved
	// paths, because the eventual tier enforces none. The rules still apply to their other paths.
	DisabledRules []string `json:"disabled_rules,omitempty"`
}

// AffectedClient describes a client that may break if its paths move to the eventual tier. It
// summarizes the client's requests of one kind: either an operation that the eventual tier rejects,
// or sequential creates, which that tier does not order across members.
type AffectedClient struct {
	Client    string    `json:"client,omitempty"` // the IP address of the client or of its agent
	Identity  string    `json:"identity,omitempty"`
	Tag       string    `json:"tag,omitempty"`
	Operation string    `json:"operation"` // for example, "multi" or "conditional setData"
	Path      string    `json:"path"`      // the closest common ancestor of the requests' paths
	Requests  int64     `json:"requests"`  // estimated from a sample
	Last      time.Time `json:"last"`      // the time of the last recorded request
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
		RoutesAnswer{Routes: append([]Route{}, s.Routes...), Since: s.RoutesSince})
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
