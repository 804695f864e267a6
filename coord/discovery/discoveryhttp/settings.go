package discoveryhttp

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

const (
	policyFailOpen   = "fail-open"
	policyFailClosed = "fail-closed"
)

// Settings is the JSON form of [discovery.Settings].
type Settings struct {
	Service string  `json:"service"`
	Policy  string  `json:"policy"` // "fail-open" or "fail-closed"
	Drains  []Drain `json:"drains"`
}

// Drain is the JSON form of [discovery.Drain].
type Drain struct {
	ID     string    `json:"id"`
	Since  time.Time `json:"since"`
	By     string    `json:"by,omitempty"`
	Why    string    `json:"why,omitempty"`
	Forced bool      `json:"forced,omitempty"`
}

// NewSettings converts the settings of the named service to their JSON form.
func NewSettings(service string, s discovery.Settings) Settings {
	out := Settings{Service: service, Policy: policyFailOpen, Drains: make([]Drain, len(s.Drains))}
	if s.FailClosed {
		out.Policy = policyFailClosed
	}
	for i, d := range s.Drains {
		out.Drains[i] = Drain(d)
	}
	return out
}

// getSettings serves a service's settings: whether it fails open or closed, and which instances
// operators have drained.
func (h *Handler) getSettings(w http.ResponseWriter, r *http.Request) {
	at, ok := parseKey(w, r)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	s, err := discovery.GetSettings(ctx, h.node, h.dir+"/"+at.service)
	if err != nil {
		fail(w, err)
		return
	}
	sendJSON(w, NewSettings(at.service, s))
}

// setPolicy serves the request that makes a service fail open or closed. See
// [discovery.SetFailClosed].
func (h *Handler) setPolicy(w http.ResponseWriter, r *http.Request) {
	at, ok := parseKey(w, r)
	if !ok {
		return
	}
	policy := r.URL.Query().Get("policy")
	if policy != policyFailOpen && policy != policyFailClosed {
		httpjson.Text(w, http.StatusBadRequest,
			fmt.Sprintf("invalid policy %.40q: want ?policy=%s or ?policy=%s", policy, policyFailOpen, policyFailClosed))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if err := discovery.SetFailClosed(ctx, h.asOperator(r), h.dir+"/"+at.service,
		policy == policyFailClosed); err != nil {
		fail(w, err)
		return
	}
	httpjson.Text(w, http.StatusOK, fmt.Sprintf("service %s now has the policy %s for stale instances", at.service, policy))
}
