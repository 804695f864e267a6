package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// remove serves DELETE /v1/tree?path=PATH&version=N, which requires the header "Strata-Confirm:
// delete". N is the expected version, and the optional changed_zxid is the expected zxid of the
// last change. With below=true, descendants are deleted first.
func (z *Tree) remove(r *http.Request, t data.Tree) (any, error) {
	q := r.URL.Query()
	path := q.Get("path")
	version, err := strconv.ParseInt(q.Get("version"), 10, 32)
	switch {
	case !tiers.ValidPath(path) || path == "/":
		err = fmt.Errorf("path=%q: %s: %w", path, pathcheck.Advice(path, "/config/limits"),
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
	op := tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
	var checks []tiers.Op
	if t.Tier().Contract(path).Conditional {
		op.Version = int32(version)
		if checks, err = checkUnchanged(r, t.Tier(), &op); err != nil {
			return nil, err
		}
	}
	for _, name := range names {
		if err := data.Delete(r.Context(), as, path+"/"+name, data.Recursive()); err != nil {
			return nil, err
		}
	}
	_, err = tiers.Do(r.Context(), as.attributedTier, tiers.Txn{Ops: append(checks, op)})
	if len(checks) > 0 && errors.Is(err, tiers.ErrContract) { // below feature level 3
		_, err = tiers.Do(r.Context(), as.attributedTier, tiers.Txn{Ops: []tiers.Op{op}})
	}
	return struct {
		Deleted string `json:"deleted"`
	}{path}, err
}

// checkUnchanged compares the znode that op deletes with the request's version and zxid, before any
// descendant is deleted. It returns the checks that keep op from deleting a recreated znode.
func checkUnchanged(r *http.Request, t tiers.Tier, op *tiers.Op) ([]tiers.Op, error) {
	v, err := t.Read(r.Context(), tiers.Query{Path: op.Path, Want: tiers.WantStat, Fresh: true})
	if err != nil {
		return nil, err
	}
	zxid := int64(v.Stat.Mzxid)
	if text := r.URL.Query().Get("changed_zxid"); text != "" {
		if zxid, err = strconv.ParseInt(text, 0, 64); err != nil {
			return nil, fmt.Errorf("changed_zxid=%q: want a zxid like 0x1f: %w", text,
				tiers.ErrBadArguments)
		}
	}
	switch {
	case v.Stat.Version != op.Version || v.Stat.Mzxid != tiers.Zxid(zxid):
		return nil, &tiers.OpError{Op: "delete", Path: op.Path, Err: tiers.ErrBadVersion}
	case !t.Contract(op.Path).ExtendedOps:
		return nil, nil
	}
	return []tiers.Op{{Kind: tiers.OpCheckMzxid, Path: op.Path, AsOf: v.Stat.Mzxid}}, nil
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
