package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// confirmHeader is required on destructive requests and must name the operation. It guards against
// mistakes and against requests forged by web pages.
const confirmHeader = "Strata-Confirm"

// operation declares a destructive change to the cluster that returns no data.
type operation struct {
	confirm string // the required value of confirmHeader
	// confirmMember appends the member's name to confirm, so that a misdirected request cannot
	// affect the wrong member.
	confirmMember bool
	effect        string // why the operation needs a confirmation
	done          string // the response on success
	run           func(*http.Request, Node) error
}

// operation returns the endpoint for op, which requires the role Changes.
func (h handler) operation(pattern string, op operation) path {
	return operators(pattern, always(administer), h.requireNode(func(w http.ResponseWriter, r *http.Request) {
		want := op.confirm
		if op.confirmMember {
			want += " " + h.monitor.currentStatus().Member
		}
		if !confirmed(w, r, want, op.effect) {
			return
		}
		node, err := h.cfg.Node()
		if err == nil {
			err = op.run(r, node)
		}
		if err != nil {
			httpjson.Text(w, http.StatusConflict, err.Error())
			return
		}
		httpjson.Text(w, http.StatusOK, op.done)
	}))
}

// confirmed reports whether r's confirmHeader is want. If not, it rejects r and states the effect.
func confirmed(w http.ResponseWriter, r *http.Request, want, effect string) bool {
	if r.Header.Get(confirmHeader) == want {
		return true
	}
	httpjson.Text(w, http.StatusBadRequest,
		effect+": confirm it with the header "+confirmHeader+": "+want)
	return false
}
