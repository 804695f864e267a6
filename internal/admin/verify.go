package admin

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

// Quarantined reports whether the member that s describes is quarantined.
func (s *Status) Quarantined() bool {
	return s.Checksum != nil && s.Checksum.State == divergence.Diverged
}

// verify serves GET /v1/verify. The parameter limit is the maximum number of paths to list.
func verify(w http.ResponseWriter, r *http.Request, node Node) {
	limit := divergence.DefaultPaths
	if text := r.URL.Query().Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > divergence.MaxPaths {
			httpjson.Text(w, http.StatusBadRequest, fmt.Sprintf(
				"invalid limit=%q: want a number from 1 to %d", text, divergence.MaxPaths))
			return
		}
	}
	report, err := node.CompareMembers(r.Context(), limit)
	respond(w, report, err)
}

// checksumWarnings returns the entries of Status.Warnings for differences between replicas.
func checksumWarnings(c *divergence.Status) (lines []string) {
	differing := strings.Join(c.Differing, ", ")
	switch {
	case c.State == divergence.Diverged:
		lines = append(lines, "this member is quarantined because its replica differs from the "+
			`majority: run "strata verify", and then replace its data directory`)
	case c.State == divergence.Conflict:
		lines = append(lines, "replica conflict: this member differs from "+differing+
			`, and no majority of the voters agrees: run "strata verify"`)
	case differing != "":
		lines = append(lines, "this member's replica differs from "+differing+
			`: run "strata verify"`)
	}
	for _, name := range c.Quarantined {
		lines = append(lines, "member "+name+" is quarantined because its replica differs from "+
			`the majority: run "strata verify", and then replace its data directory`)
	}
	return lines
}
