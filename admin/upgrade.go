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

// upgrade serves POST /v1/upgrade, which requires the header "Strata-Confirm: upgrade".
func (h handler) upgrade(w http.ResponseWriter, r *http.Request) {
	switch {
	case h.cfg.Upgrade == nil:
		h.notImplemented(w, "feature level upgrades are not supported by this server")
		return
	case r.Header.Get(confirmHeader) != "upgrade":
		httpjson.Text(w, http.StatusBadRequest, "after this upgrade, members that run earlier releases can no longer join the cluster: confirm it with the header "+
			confirmHeader+": upgrade")
		return
	}
	if err := h.cfg.Upgrade(r.Context()); err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "done")
}
