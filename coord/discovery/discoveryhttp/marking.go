package discoveryhttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// durableHeader is the response header that tells an operator whether a drain, or its removal, was
// stored durably and so survives a new registration of the instance.
const durableHeader = "Strata-Durable"

// mark drains an instance on PUT and lifts the drain on DELETE. See [discovery.Mark].
func (h *Handler) mark(w http.ResponseWriter, r *http.Request, at instanceKey) error {
	state, done := discovery.Draining, "is draining: callers send it no new requests"
	if r.Method == http.MethodDelete {
		state, done = discovery.Passing,
			"is no longer drained: callers use it if it is registered and healthy"
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	opts := discovery.MarkOptions{Why: r.URL.Query().Get("why"), Force: httpinput.Bool(r, "force")}
	if h.caller != nil {
		opts.By = h.caller(r)
	}
	node := watchingNode{h.asOperator(r), h, at.service}
	result, err := discovery.MarkWith(ctx, node, h.dir+"/"+at.service, at.id, state, opts)
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return httpjson.Errorf(http.StatusNotFound, "%s has no instance %s", at.service, at.id)
	case err != nil:
		return err
	case result.NotDurable != nil:
		w.Header().Set(durableHeader, "false")
		httpjson.Text(w, http.StatusOK,
			fmt.Sprintf("%s %s. The change is not durable: %v", at.id, done,
				result.NotDurable))
	default:
		w.Header().Set(durableHeader, "true")
		httpjson.Text(w, http.StatusOK, at.id+" "+done)
	}
	return nil
}

// watchingNode is an operator's node together with the handler's watcher of one service.
type watchingNode struct {
	apptier.View
	handler *Handler
	service string
}

var _ servicedir.InstanceLister = watchingNode{}

// ListsInstance implements [servicedir.InstanceLister].
func (n watchingNode) ListsInstance(ctx context.Context, id string) bool {
	return n.handler.lists(ctx, instanceKey{service: n.service, id: id})
}

// lists reports whether this handler's watcher lists the instance. During a partition, it can list
// last known instances that a new watcher would not find.
func (h *Handler) lists(ctx context.Context, at instanceKey) bool {
	watcher, release, err := h.directory.Use(ctx, at.service)
	if err != nil {
		return false
	}
	defer release()
	return watcher.Set().Get(at.id) != nil
}

// asOperator returns the node with the identities of the operator who sent r.
func (h *Handler) asOperator(r *http.Request) apptier.View {
	node := apptier.View{Node: steps.NodeOf(h.node), Tree: h.node.Tier()}
	if h.operator != nil {
		node.Tree = tiers.As(node.Tree, h.operator(r)...)
	}
	return node
}
