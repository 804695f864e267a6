package admin

import (
	"net/http"
	"time"

	"github.com/strata-coord/strata/internal/httpjson"
)

// RoutesAnswer is the body of /v1/routes. Fields may be added.
type RoutesAnswer struct {
	Routes []Route `json:"routes"` // after a change; or as they would be
	// Since is since when the cluster has them; null: it has decided nothing yet, or not these.
	Since *time.Time `json:"since"`
	// Effects are those of a change on paths that go to another tree.
	Effects []RouteEffect `json:"effects,omitempty"`
}

// RouteEffect is what a change does to the paths at and below a prefix, but for those that have a
// longer one.
type RouteEffect struct {
	Prefix string `json:"prefix"`
	From   string `json:"from"` // tier
	To     string `json:"to"`   // tier
	// znodes that stay in the tree that the paths leave, out of sight
	Hidden     int      `json:"hidden"`
	Ephemerals int      `json:"ephemerals"` // of them
	Sessions   []string `json:"sessions"`   // that own those
	Appear     int      `json:"appear"`     // znodes that are in the other tree already
}

// RouteChange is what shall become of the cluster's routes.
type RouteChange struct {
	Set    []string // like /services=eventual
	Remove []string // prefixes
	Hide   bool     // although znodes go out of sight
	Dry    bool     // only tell what would be done
}

// routes answers GET /v1/routes.
func (h handler) routes(w http.ResponseWriter, _ *http.Request) {
	s := h.door.look()
	if s.Role == RoleAgent {
		h.lacks(w, "")
		return
	}
	httpjson.WriteIndented(w,
		RoutesAnswer{Routes: append([]Route{}, s.Routes...), Since: s.RoutesSince})
}

// changeRoutes answers POST /v1/routes?set=PREFIX=TIER&remove=PREFIX&hide=true with the header
// Strata-Confirm: routes; with dry=true, which needs no confirmation, it only tells what would be
// done.
func (h handler) changeRoutes(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	c := RouteChange{Set: q["set"], Remove: q["remove"], Hide: q.Get("hide") == "true",
		Dry: q.Get("dry") == "true"}
	switch {
	case h.cfg.ChangeRoutes == nil:
		h.lacks(w, "route changes are not supported by this server")
		return
	case len(c.Set)+len(c.Remove) == 0:
		httpjson.Text(w, http.StatusBadRequest,
			"no route change specified: use ?set=PREFIX=TIER or ?remove=PREFIX")
		return
	case !c.Dry && r.Header.Get(confirmHeader) != "routes":
		httpjson.Text(w, http.StatusBadRequest,
			"a route change can hide znodes from clients: confirm it with the header "+confirmHeader+": routes")
		return
	}
	a, err := h.cfg.ChangeRoutes(r.Context(), c)
	if err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.WriteIndented(w, a)
}
