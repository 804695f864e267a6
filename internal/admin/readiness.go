package admin

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// readyz serves the readiness probe, which responds with 200 if the process serves clients. The
// query for=discovery or for=reads selects a weaker condition, and for=quorum a stronger one.
func (h *handler) readyz(w http.ResponseWriter, r *http.Request) {
	condition := r.URL.Query().Get("for")
	switch condition {
	case "", "discovery", "reads", "quorum":
	default:
		httpjson.Text(w, http.StatusBadRequest,
			fmt.Sprintf("invalid for=%q: want discovery, reads or quorum, or omit it", condition))
		return
	}
	d := h.monitor
	if err := d.checkReadiness(&d.ready); err != nil {
		code, body := http.StatusServiceUnavailable, "not ready: "+err.Error()
		switch {
		case d.checkReadiness(&d.discovery) == nil:
			body += "\ndiscovery is served"
			if condition == "discovery" || condition == "reads" {
				code = http.StatusOK
			}
		case condition == "reads" && d.checkReadiness(&d.reads) == nil:
			code, body = http.StatusOK, body+"\ncached reads are served"
		}
		httpjson.Text(w, code, body)
		return
	}
	if condition == "quorum" {
		if err := d.checkReadiness(&d.quorum); err != nil {
			httpjson.Text(w, http.StatusServiceUnavailable, "not ready: "+err.Error())
			return
		}
	}
	lines := append([]string{"ready"}, d.currentStatus().Notices...)
	httpjson.Text(w, http.StatusOK, strings.Join(lines, "\n"))
}
