package confighttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/tiers"
)

// visibility decides which releases one request may see. The records of releases and rollouts are
// world-readable, but name the paths that they change. A release is therefore treated as missing if
// ACLs hide one of its paths from the caller, who may then read neither that znode nor its parent.
// A missing znode has the permissions of its nearest ancestor.
type visibility struct {
	tier     tiers.Tier
	readable map[string]bool // by path
	err      error           // the first failed read, after which every path counts as hidden
}

func (h *Handler) visibilityFor(r *http.Request) *visibility {
	tree, _ := h.asCaller(r)
	return &visibility{tier: tree.Tier(), readable: make(map[string]bool)}
}

// ifVisible wraps the handler of a request for one release.
func (h *Handler) ifVisible(next func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return jsonHandler(func(ctx context.Context, r *http.Request) (any, error) {
		name := r.PathValue("name")
		applied, err := release.Get(ctx, h.cfg.Node, name)
		if err != nil && !errors.Is(err, release.ErrNoRelease) {
			return nil, err
		}
		staged, err := rollout.Get(ctx, h.cfg.Node, name)
		if err != nil && !errors.Is(err, rollout.ErrNoRollout) {
			return nil, err
		}
		if v := h.visibilityFor(r); v.hidesRelease(ctx, &applied) || v.hidesRollout(ctx, &staged) {
			return nil, cmp.Or(v.err, fmt.Errorf("release %s: %w", name, release.ErrNoRelease))
		}
		return next(ctx, r)
	})
}

func (v *visibility) hidesRelease(ctx context.Context, r *release.Record) bool {
	return slices.ContainsFunc(r.Changes, func(c release.Changed) bool { return v.hides(ctx, c.Path) })
}

func (v *visibility) hidesRollout(ctx context.Context, r *rollout.Record) bool {
	return slices.ContainsFunc(r.Changes, func(c rollout.Change) bool { return v.hides(ctx, c.Path) })
}

func (v *visibility) hides(ctx context.Context, path string) bool {
	return !v.mayRead(ctx, tiers.ParentPath(path)) && !v.mayRead(ctx, path)
}

func (v *visibility) mayRead(ctx context.Context, path string) bool {
	if ok, known := v.readable[path]; known || v.err != nil {
		return ok
	}
	_, err := v.tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, Prefix: true})
	ok := err == nil
	switch {
	case errors.Is(err, tiers.ErrNoNode) && path != "/":
		ok = v.mayRead(ctx, tiers.ParentPath(path))
	case err != nil && !errors.Is(err, tiers.ErrNoAuth):
		if read, named := errors.AsType[*tiers.OpError](err); named {
			err = read.Err // the path may be a hidden one
		}
		v.err = fmt.Errorf("check the ACLs of a release's paths: %w", err)
	}
	v.readable[path] = ok
	return ok
}
