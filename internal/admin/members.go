package admin

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/tiers"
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

// members serves GET /v1/members.
func (h *handler) members(w http.ResponseWriter, r *http.Request) {
	list, err := h.cfg.Members(r.Context())
	respond(w, list, err)
}

// changeMember serves POST /v1/members/{name}.
func (h *handler) changeMember(w http.ResponseWriter, r *http.Request) {
	op := operation{confirm: "members", effect: "this request changes the cluster membership", done: "done"}
	h.operate(w, r, op, func(node Node) error {
		change := coord.MemberChange(r.URL.Query().Get("change"))
		return node.ChangeMember(r.Context(), r.PathValue("name"), change, httpinput.Bool(r, "force"))
	})
}

// leave serves POST /v1/leave. Its confirmation includes the member's name, so that a misdirected
// request cannot affect the wrong member.
func (h *handler) leave(w http.ResponseWriter, r *http.Request) {
	op := operation{
		confirm: "leave " + h.monitor.currentStatus().Member, done: "left",
		effect: "leaving permanently removes this member from its cluster and stops it",
	}
	h.operate(w, r, op, func(node Node) error {
		err := node.Leave(r.Context(), httpinput.Bool(r, "force"))
		switch {
		case err == nil:
			h.cfg.Left()
		case errors.Is(err, tiers.ErrNewConfigNoQuorum):
			err = fmt.Errorf("%w; remove permanently lost members with \"strata members remove NAME\"; if the other voters are only slow to respond, use --force to leave anyway", err)
		}
		return err
	})
}
