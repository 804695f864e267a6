package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// SessionEnd is the response of DELETE /v1/sessions/{id}. Fields may be added.
type SessionEnd struct {
	Session string `json:"session"` // the session ID in hexadecimal
	// Ended is true if the session has expired. Otherwise, RemainingMS estimates when it will.
	Ended       bool  `json:"ended"`
	RemainingMS int64 `json:"remaining_ms"`
	// Ephemerals lists the first 100 of the ephemeral znodes that the expiry deletes, and
	// EphemeralCount is their total number.
	Ephemerals     []string `json:"ephemerals"`
	EphemeralCount int      `json:"ephemeral_count"`
}

// endSession serves DELETE /v1/sessions/{id}. A session that does not exist yields status 410,
// because 404 is the response of a server that lacks the endpoint.
func endSession(w http.ResponseWriter, r *http.Request, node Node) {
	id, err := api.ParseSessionID(r.PathValue("id"))
	switch {
	case err != nil:
		httpjson.Text(w, http.StatusBadRequest, err.Error())
		return
	case !confirmed(w, r, "end-session", "the session's client loses its locks and registrations"):
		return
	}
	end, err := node.EndSession(r.Context(), id, httpinput.Bool(r, "wait"))
	if err != nil {
		httpjson.Error(w, err, httpjson.Mapping{Err: tiers.ErrSessionExpired, Status: http.StatusGone})
		return
	}
	httpjson.WriteIndented(w, SessionEnd{
		Session: id.String(), Ended: end.Ended, RemainingMS: end.Remaining.Milliseconds(),
		Ephemerals: append([]string{}, end.Ephemerals...), EphemeralCount: end.EphemeralCount,
	})
}
