package admin

import (
	"context"
	"net/http"

	"github.com/strata-coord/strata/internal/httpjson"
)

// Leave takes the member that is asked out of its cluster for good; its process then stops by
// itself.
type Leave func(ctx context.Context, force bool) error

// leave answers POST /v1/leave?force=true with the header Strata-Confirm: leave NAME, the member's
// own name, so that it is no other one that leaves.
func (h handler) leave(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Leave == nil {
		h.lacks(w, "this member is embedded: only its application can make it leave the cluster")
		return
	}
	if want := "leave " + h.door.look().Member; r.Header.Get(confirmHeader) != want {
		httpjson.Text(w, http.StatusBadRequest, "leaving permanently removes this member from "+
			"its cluster and stops it: confirm it with the header "+confirmHeader+": "+want)
		return
	}
	if err := h.cfg.Leave(r.Context(), r.URL.Query().Get("force") == "true"); err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "left")
}
