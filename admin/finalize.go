package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// finalize serves POST /v1/finalize, which requires the header "Strata-Confirm: finalize".
func (h handler) finalize(w http.ResponseWriter, r *http.Request) {
	switch {
	case h.cfg.Finalize == nil:
		h.notImplemented(w, "migrations are not supported by this server")
		return
	case r.Header.Get(confirmHeader) != "finalize":
		httpjson.Text(w, http.StatusBadRequest, "a finalized migration cannot be rolled back to ZooKeeper: confirm it with the header "+confirmHeader+": finalize")
		return
	}
	if err := h.cfg.Finalize(r.Context()); err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "done")
}
