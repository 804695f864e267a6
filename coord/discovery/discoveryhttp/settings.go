package discoveryhttp

import (
	"context"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

// getSettings serves a service's settings: whether it fails open or closed, and which instances
// operators have drained.
func (h *Handler) getSettings(w http.ResponseWriter, r *http.Request, at instanceKey) error {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	s, err := discovery.GetSettings(ctx, h.node, h.dir+"/"+at.service)
	if err != nil {
		return err
	}
	sendJSON(w, servicejson.NewSettings(at.service, s))
	return nil
}

// setPolicy serves the request that makes a service fail open or closed. See
// [discovery.SetFailClosed].
func (h *Handler) setPolicy(w http.ResponseWriter, r *http.Request, at instanceKey) error {
	policy := r.URL.Query().Get("policy")
	if policy != servicejson.PolicyFailOpen && policy != servicejson.PolicyFailClosed {
		return httpjson.BadRequest("invalid policy %.40q: want ?policy=%s or ?policy=%s",
			policy, servicejson.PolicyFailOpen, servicejson.PolicyFailClosed)
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if err := discovery.SetFailClosed(ctx, h.asOperator(r), h.dir+"/"+at.service,
		policy == servicejson.PolicyFailClosed); err != nil {
		return err
	}
	httpjson.Text(w, http.StatusOK, fmt.Sprintf("service %s now has the policy %s for stale instances", at.service, policy))
	return nil
}
