package discoveryhttp

import (
	"context"
	"errors"
	"net/http"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// removeService removes a service that has no registered instances. See [discovery.Remove].
func (h *Handler) removeService(w http.ResponseWriter, r *http.Request, at instanceKey) error {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	switch err := discovery.Remove(ctx, h.asOperator(r), h.dir+"/"+at.service, ""); {
	case errors.Is(err, tiers.ErrNoNode):
		return httpjson.Errorf(http.StatusNotFound, "service %s does not exist", at.service)
	case errors.Is(err, tiers.ErrNotEmpty):
		return httpjson.Errorf(http.StatusConflict,
			"service %s still has registered instances or nested services: stop them first", at.service)
	case err != nil:
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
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
		return httpjson.WithStatus(http.StatusConflict, removeErr)
	default:
		return removeErr
	}
}
