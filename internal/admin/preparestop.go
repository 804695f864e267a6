package admin

import (
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/httpinput"
)

// prepareStop serves POST /v1/prepare-stop.
func (h *handler) prepareStop(w http.ResponseWriter, r *http.Request) {
	op := operation{confirm: "prepare-stop", effect: "this member may give up its vote", done: "ready to stop"}
	h.operate(w, r, op, func(node Node) error {
		return node.PrepareStopWith(r.Context(), coord.StopOptions{Demote: httpinput.Bool(r, "demote")})
	})
}

// stopWarnings returns the entries of Status.Warnings for planned stops.
func (s *Status) stopWarnings() (lines []string) {
	if s.StopDelay != "" {
		lines = append(lines,
			"this member's planned stop is waiting to keep the quorum: "+s.StopDelay)
	}
	for _, name := range s.Demoted {
		lines = append(lines, fmt.Sprintf(`member %s is demoted to non-voter until it runs and has caught up, so writes need fewer replicas: start it, or run "strata members remove %[1]s"`, name))
	}
	return lines
}
