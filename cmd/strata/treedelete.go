package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// remove answers DELETE /v1/tree?path=PATH&version=N with the header Strata-Confirm: delete. N is
// the version that the caller has seen. With below=true, all that is below the znode goes first.
func (z *znodes) remove(r *http.Request, t data.Tree) (any, error) {
	q := r.URL.Query()
	path := q.Get("path")
	version, err := strconv.ParseInt(q.Get("version"), 10, 32)
	switch {
	case !tiers.ValidPath(path) || path == "/":
		err = fmt.Errorf("path=%q: want a path like /config/limits: %w", path,
			tiers.ErrBadArguments)
	case tiers.AtOrBelow(path, "/zookeeper"):
		err = fmt.Errorf("%s is ZooKeeper's own, or Strata's: %w", path, tiers.ErrBadArguments)
	case err != nil || version < 0:
		err = fmt.Errorf("version=%q: say which version you have seen: %w", q.Get("version"),
			tiers.ErrBadArguments)
	case r.Header.Get("Strata-Confirm") != "delete":
		err = fmt.Errorf("this deletes data: confirm it with the header Strata-Confirm: delete: %w",
			tiers.ErrBadArguments)
	}
	if err != nil {
		return nil, err
	}
	as := signedTree{signed{t.Tier(), callerOf(r)}}
	names, err := data.Children(r.Context(), t, path)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 && q.Get("below") != "true" {
		return nil, fmt.Errorf("%s has %d children: say below=true to delete them, too: %w", path,
			len(names), tiers.ErrNotEmpty)
	}
	op := tiers.Op{Kind: tiers.OpCheck, Path: path, Version: int32(version)}
	if c := t.Tier().Contract(path); !c.Conditional {
		op.Version = tiers.AnyVersion
	} else if _, err := tiers.Do(r.Context(), as.signed,
		tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := data.Delete(r.Context(), as, path+"/"+name, data.Recursive()); err != nil {
			return nil, err
		}
	}
	op.Kind = tiers.OpDelete
	_, err = tiers.Do(r.Context(), as.signed, tiers.Txn{Ops: []tiers.Op{op}})
	return struct {
		Deleted string `json:"deleted"`
	}{path}, err
}

// callerOf names who has sent a request to the admin listener, for what is kept of a change.
func callerOf(r *http.Request) tiers.Identity {
	name := admin.UserOf(r)
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		name += "@" + host
	}
	return tiers.Tag(name)
}

// signed is a tier whose writes are somebody's.
type signed struct {
	tiers.Tier
	who tiers.Identity
}

// Submit implements tiers.Tier.
func (s signed) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Caller = append(txn.Caller, s.who)
	return s.Tier.Submit(ctx, txn)
}

// signedTree is a data.Tree of it.
type signedTree struct{ signed }

func (s signedTree) Tier() tiers.Tier { return s.signed }

// Uncopied implements tiers.CacheBypasser.
func (s signed) Uncopied() tiers.Tier {
	return signed{tiers.Uncopied(s.Tier), s.who}
}

// Feed implements tiers.Feeder.
func (s signed) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(s.Tier, q) }
