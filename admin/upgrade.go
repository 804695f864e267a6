package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/httpjson"
)

// Upgrade is where the cluster stands between two releases. What a release brings begins when the
// cluster's level is raised.
type Upgrade struct {
	Level  int `json:"level"`  // of the cluster
	Newest int `json:"newest"` // the highest that a member knows
	// Waits says of each member that keeps the cluster from Newest why it does; none: it can be
	// raised now.
	Waits []string `json:"waits"`
}

// upgrade answers POST /v1/upgrade with the header Strata-Confirm: upgrade.
func (h handler) upgrade(w http.ResponseWriter, r *http.Request) {
	switch {
	case h.cfg.Upgrade == nil:
		h.lacks(w, "feature level upgrades are not supported by this server")
		return
	case r.Header.Get(confirmHeader) != "upgrade":
		httpjson.Text(w, http.StatusBadRequest, "after this upgrade, members that run earlier "+
			"releases can no longer join the cluster: confirm it with the header "+confirmHeader+": upgrade")
		return
	}
	if err := h.cfg.Upgrade(r.Context()); err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "done")
}
