package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// Upgrade is the cluster's progress in a rolling upgrade. The features of a new release are enabled
// when the cluster's feature level is raised.
type Upgrade struct {
	Level  int `json:"level"`  // the cluster's current feature level
	Newest int `json:"newest"` // the highest feature level that any member supports
	// Waits explains, for each member that holds up the upgrade, why the feature level cannot be
	// raised to the newest one. If it is empty, the level can be raised now.
	Waits []string `json:"waits"`
}

// upgrade serves GET /v1/upgrade.
func (h *handler) upgrade(w http.ResponseWriter, r *http.Request) {
	switch s := h.monitor.currentStatus(); {
	case s.Role == RoleAgent:
		o, err := h.cfg.Overview(r.Context())
		respond(w, o.Upgrade, err)
	case s.Upgrade == nil:
		httpjson.Text(w, http.StatusServiceUnavailable,
			"the feature level is unknown until this member has opened its data directory")
	default:
		httpjson.WriteIndented(w, s.Upgrade)
	}
}

// raiseLevel serves POST /v1/upgrade.
func (h *handler) raiseLevel(w http.ResponseWriter, r *http.Request) {
	op := operation{
		confirm: "upgrade", done: "done",
		effect: "after this upgrade, members that run earlier releases can no longer join the cluster",
	}
	h.operate(w, r, op, func(node Node) error {
		_, err := node.Upgrade(r.Context())
		return err
	})
}
