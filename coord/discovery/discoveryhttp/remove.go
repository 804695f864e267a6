package discoveryhttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// removeService removes a service that has no registered instances. See [discovery.Remove].
func (h *Handler) removeService(w http.ResponseWriter, r *http.Request) {
	at, ok := parseKey(w, r)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	switch err := discovery.Remove(ctx, h.asOperator(r), h.dir+"/"+at.service, ""); {
	case errors.Is(err, tiers.ErrNoNode):
		httpjson.Text(w, http.StatusNotFound, fmt.Sprintf("service %s does not exist", at.service))
	case errors.Is(err, tiers.ErrNotEmpty):
		httpjson.Text(w, http.StatusConflict,
			fmt.Sprintf("service %s still has registered instances or nested services: stop them first", at.service))
	case err != nil:
		fail(w, err)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// removeInstance deregisters an instance. If the instance is already gone but clients still use it
// as a last known instance, it makes them drop it.
func (h *Handler) removeInstance(ctx context.Context, at instanceKey) error {
	err := h.registrar.delete(ctx, at)
	if statusOf(err) != http.StatusNotFound {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !h.lists(ctx, at) {
		return err
	}
	switch removeErr := discovery.Remove(ctx, h.node, h.dir+"/"+at.service, at.id); {
	case errors.Is(removeErr, tiers.ErrNoNode):
		return err
	case errors.Is(removeErr, tiers.ErrNotEmpty):
		return refuse(http.StatusConflict, removeErr.Error())
	default:
		return removeErr
	}
}
