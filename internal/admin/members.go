package admin

import (
	"context"
	"net/http"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

// MemberStatus is an element of the response of GET /v1/members. Fields may be added.
type MemberStatus struct {
	coord.Member      // without its client address
	Leader       bool `json:"leader"`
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

// Leave permanently removes the local member from its cluster, after which its process should stop.
// See coord.Node.Leave for the meaning of force.
type Leave func(ctx context.Context, force bool) error
