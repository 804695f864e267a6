package confighttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/tiers"
)

// putExpiring makes the write of PUT /v1/config/value with the parameter ttl.
func (h *Handler) putExpiring(
	ctx context.Context, r *http.Request, path string, value []byte, cond condition,
) (tiers.Stat, error) {
	text := httpinput.Param(r, "ttl")
	ttl, err := confparse.ParseDuration(text)
	if err != nil {
		return tiers.Stat{}, fmt.Errorf("%w: ttl=%.100q: %w", tiers.ErrBadArguments, text, err)
	}
	if cond.seen != nil || cond.zxid != nil || cond.headers.IsSet() || httpinput.Param(r, "message") != "" {
		return tiers.Stat{}, fmt.Errorf("%w: ttl cannot be combined with seen, changed_zxid, If-Match, If-None-Match or message: for a lock, use /v1/locks/holder",
			tiers.ErrBadArguments)
	}

	caller := h.cfg.Caller(r)
	tree := apptier.View{Tree: creatorTier{tiers.As(h.cfg.Node.Tier(), caller...), revert.CreatorACL(caller)}}
	stat, err := data.Stat(ctx, tree, path)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w, so nothing was written", err)
	}
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return tiers.Stat{}, err
	}
	c, err := steps.AwaitContract(ctx, tree.Tier(), path)
	switch {
	case err != nil:
		return tiers.Stat{}, err
	case !c.ReplicatedZxids: // a wrong clock or a partition could delete a renewed value
		return tiers.Stat{}, &tiers.ContractError{Tier: c.Tier, Path: path, What: "an expiring value",
			Hint: "route the path to the strong tier, or to the readonly one"}
	case stat.NumChildren > 0:
		return tiers.Stat{}, fmt.Errorf("write %s with a TTL: %w, and would not expire: choose another path",
			path, tiers.ErrNotEmpty)
	}
	return data.Put(ctx, tree, path, value, data.TTL(ttl))
}

// creatorTier gives a new TTL znode the ACL that config.Put gives any other value.
type creatorTier struct {
	tiers.Tier
	acl []tiers.ACL // nil to derive the ACL from the parent's
}

// Submit implements tiers.Tier.
func (t creatorTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if op := txn.Ops[0]; t.acl != nil && op.Kind == tiers.OpCreate && op.Mode.IsTTL() {
		txn.Ops = slices.Clone(txn.Ops)
		txn.Ops[0].ACL, txn.Ops[0].Inherit = t.acl, tiers.InheritNone
	}
	return t.Tier.Submit(ctx, txn)
}
