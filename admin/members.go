package admin

import (
	"context"
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// MemberStatus is an element of the response of GET /v1/members. Fields may be added.
type MemberStatus struct {
	Member
	Leader bool `json:"leader"`
	// Behind is the number of log entries by which the member lags the most up-to-date member. It
	// is nil if the member did not respond.
	Behind *uint64 `json:"behind"`
	// Quarantined is true if the member is known to be quarantined.
	Quarantined bool `json:"quarantined,omitempty"`
}

// ChangeMember removes, promotes or demotes a member.
type ChangeMember func(ctx context.Context, name, change string, force bool) error

// members serves GET /v1/members.
func (h handler) members(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Members == nil {
		h.notImplemented(w, "listing members is not supported by this server")
		return
	}
	list, err := h.cfg.Members(r.Context())
	if err != nil {
		httpjson.Error(w, err)
		return
	}
	httpjson.WriteIndented(w, list)
}

// changeMember serves POST /v1/members/NAME?change=remove|promote|demote, which requires the header
// "Strata-Confirm: members".
func (h handler) changeMember(w http.ResponseWriter, r *http.Request) {
	switch {
	case h.cfg.ChangeMember == nil:
		h.notImplemented(w, "membership changes are not supported by this server")
		return
	case r.Header.Get(confirmHeader) != "members":
		httpjson.Text(w, http.StatusBadRequest,
			"this request changes the cluster membership: confirm it with the header "+
				confirmHeader+": members")
		return
	}
	q := r.URL.Query()
	if err := h.cfg.ChangeMember(r.Context(), r.PathValue("name"), q.Get("change"),
		q.Get("force") == "true"); err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "done")
}
