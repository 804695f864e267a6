package admin

import (
	"errors"
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// confirmHeader is required on destructive requests and must name the operation. It guards against
// mistakes and against requests forged by web pages.
const confirmHeader = "Strata-Confirm"

// operation declares a destructive change to the cluster that returns no data.
type operation struct {
	confirm string // the required value of confirmHeader
	effect  string // why the operation needs a confirmation
	done    string // the response on success
}

// operate calls run if r confirms op, and sends the result.
func (h *handler) operate(w http.ResponseWriter, r *http.Request, op operation, run func(Node) error) {
	node, err := h.cfg.Node()
	if errors.Is(err, ErrAgent) {
		httpjson.Error(w, err)
		return
	}
	if !confirmed(w, r, op.confirm, op.effect) {
		return
	}
	if err == nil {
		err = run(node)
	}
	if err != nil {
		httpjson.Text(w, http.StatusConflict, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, op.done)
}

// finalize serves POST /v1/finalize.
func (h *handler) finalize(w http.ResponseWriter, r *http.Request) {
	op := operation{
		confirm: "finalize", effect: "a finalized migration cannot be rolled back to ZooKeeper", done: "done",
	}
	h.operate(w, r, op, func(node Node) error { return node.FinalizeMigration(r.Context()) })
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
