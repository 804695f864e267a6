package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// remove serves DELETE /v1/tree?path=PATH&version=N, which requires the header "Strata-Confirm:
// delete". N is the expected version. With below=true, descendants are deleted first.
func (z *Tree) remove(r *http.Request, t data.Tree) (any, error) {
	q := r.URL.Query()
	path := q.Get("path")
	version, err := strconv.ParseInt(q.Get("version"), 10, 32)
	switch {
	case !tiers.ValidPath(path) || path == "/":
		err = fmt.Errorf("path=%q: want a path like /config/limits: %w", path,
			tiers.ErrBadArguments)
	case tiers.AtOrBelow(path, "/zookeeper"):
		err = fmt.Errorf("cannot delete %s: the path is reserved for ZooKeeper and Strata: %w",
			path, tiers.ErrBadArguments)
	case err != nil || version < 0:
		err = fmt.Errorf("version=%q: want the znode's expected current version: %w",
			q.Get("version"),
			tiers.ErrBadArguments)
	case r.Header.Get("Strata-Confirm") != "delete":
		err = fmt.Errorf("this deletes data: confirm it with the header Strata-Confirm: delete: %w",
			tiers.ErrBadArguments)
	}
	if err != nil {
		return nil, err
	}
	as := attributedTree{attributedTier{t.Tier(), callerOf(r)}}
	names, err := data.Children(r.Context(), t, path)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 && q.Get("below") != "true" {
		return nil, fmt.Errorf("%s has %d children: add below=true to delete them too: %w", path,
			len(names), tiers.ErrNotEmpty)
	}
	op := tiers.Op{Kind: tiers.OpCheck, Path: path, Version: int32(version)}
	if c := t.Tier().Contract(path); !c.Conditional {
		op.Version = tiers.AnyVersion
	} else if _, err := tiers.Do(r.Context(), as.attributedTier,
		tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := data.Delete(r.Context(), as, path+"/"+name, data.Recursive()); err != nil {
			return nil, err
		}
	}
	op.Kind = tiers.OpDelete
	_, err = tiers.Do(r.Context(), as.attributedTier, tiers.Txn{Ops: []tiers.Op{op}})
	return struct {
		Deleted string `json:"deleted"`
	}{path}, err
}

// attributedTier adds the admin user's identity to every write, so that the version history shows
// who made it.
type attributedTier struct {
	tiers.Tier
	who tiers.Identity
}

// Submit implements tiers.Tier.
func (s attributedTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Caller = append(txn.Caller, s.who)
	return s.Tier.Submit(ctx, txn)
}

// attributedTree is a data.Tree over an attributedTier.
type attributedTree struct{ attributedTier }

func (s attributedTree) Tier() tiers.Tier { return s.attributedTier }

// Uncopied implements tiers.CacheBypasser.
func (s attributedTier) Uncopied() tiers.Tier {
	return attributedTier{tiers.Uncached(s.Tier), s.who}
}

// Feed implements tiers.Feeder.
func (s attributedTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(s.Tier, q) }
