package admin

import (
	"context"
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// Leave permanently removes the local member from its cluster, after which its process should stop.
// See coord.Node.Leave for the meaning of force.
type Leave func(ctx context.Context, force bool) error

// leave serves POST /v1/leave. The header "Strata-Confirm: leave NAME" must name this member, so
// that a misdirected request cannot remove the wrong one.
func (h handler) leave(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Leave == nil {
		h.notImplemented(w,
			"this member is embedded: only its application can make it leave the cluster")
		return
	}
	if want := "leave " + h.monitor.currentStatus().Member; r.Header.Get(confirmHeader) != want {
		httpjson.Text(w, http.StatusBadRequest, "leaving permanently removes this member from its cluster and stops it: confirm it with the header "+confirmHeader+": "+want)
		return
	}
	if err := h.cfg.Leave(r.Context(), r.URL.Query().Get("force") == "true"); err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "left")
}
