package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord/config/confighttp"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// remove serves DELETE /v1/tree?path=PATH&version=N, which requires the header "Strata-Confirm:
// delete". N is the expected version, and the optional changed_zxid is the expected zxid of the
// last change. With below=true, descendants are deleted first, and an error says whether some of
// them have been deleted.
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
	case requiresUnknownVersion(r):
		err = httpjson.WithStatus(http.StatusPreconditionFailed, fmt.Errorf(
			"delete %s: If-Match does not hold, because the version was unknown when the value was read: read the value again while a quorum is reachable",
			path))
	case r.Header.Get("Strata-Confirm") != "delete":
		err = fmt.Errorf("this deletes data: confirm it with the header Strata-Confirm: delete: %w",
			tiers.ErrBadArguments)
	}
	if err != nil {
		return nil, err
	}

	names, err := data.Children(r.Context(), t, path)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 && q.Get("below") != "true" {
		return nil, fmt.Errorf("%s has %d children: add below=true to delete them too: %w", path,
			len(names), tiers.ErrNotEmpty)
	}

	as := attributedTree{attributedTier{t.Tier(), callerOf(r)}}
	conditions, err := deleteIfUnchanged(r, as, path, int32(version))
	if errors.Is(err, tiers.ErrNotEmpty) && q.Get("below") == "true" {
		if err = checkNoRouteBelow(r.Context(), t.Tier(), path); err == nil {
			err = data.Delete(r.Context(), as, path, append(conditions, data.Recursive())...)
		}
	}
	return struct {
		Deleted string `json:"deleted"`
	}{path}, err
}

// requiresUnknownVersion reports whether r depends on the ETag of a value without a known version.
func requiresUnknownVersion(r *http.Request) bool {
	return strings.TrimPrefix(r.Header.Get("If-Match"), "W/") == entityTag(confighttp.UnknownVersion)
}

// deleteIfUnchanged deletes a znode that has no children, and has the request's version and zxid.
// It returns the conditions that the tier and the feature level support, for a recursive delete to
// use after tiers.ErrNotEmpty.
func deleteIfUnchanged(
	r *http.Request, t data.Tree, path string, version int32,
) ([]data.Condition, error) {
	contract := t.Tier().Contract(path)
	if !contract.Conditional {
		return nil, data.Delete(r.Context(), t, path)
	}
	zxid, err := checkUnchanged(r, t.Tier(), path, version)
	if err != nil {
		return nil, err
	}

	if contract.ExtendedOps {
		conditions := []data.Condition{data.IfVersion(version), data.IfMzxid(zxid)}
		err := data.Delete(r.Context(), t, path, conditions...)
		// An agent learns only from the refusal that its cluster is below feature level 3.
		if !errors.Is(err, tiers.ErrContract) || errors.Is(err, tiers.ErrUnknownOutcome) {
			return conditions, err
		}
	}
	conditions := []data.Condition{data.IfVersion(version)}
	return conditions, data.Delete(r.Context(), t, path, conditions...)
}

// checkUnchanged compares a znode with the request's version and zxid, and returns its zxid. Below
// feature level 3, this is the only check that detects a recreated znode.
func checkUnchanged(r *http.Request, t tiers.Tier, path string, version int32) (tiers.Zxid, error) {
	v, err := t.Read(r.Context(), tiers.Query{Path: path, Want: tiers.WantStat, Fresh: true})
	if err != nil {
		return 0, err
	}
	zxid := int64(v.Stat.Mzxid)
	if text := r.URL.Query().Get("changed_zxid"); text != "" {
		if zxid, err = strconv.ParseInt(text, 0, 64); err != nil {
			return 0, fmt.Errorf("changed_zxid=%q: want a zxid like 0x1f: %w", text,
				tiers.ErrBadArguments)
		}
	}
	if v.Stat.Version != version || v.Stat.Mzxid != tiers.Zxid(zxid) {
		return 0, &tiers.OpError{Op: "delete", Path: path, Err: tiers.ErrBadVersion}
	}
	return v.Stat.Mzxid, nil
}

// checkNoRouteBelow refuses a subtree that contains the root of another tree, at which a recursive
// delete would fail halfway. Tiers do not list their routes, but the router refuses to read a
// subtree with such a route below it. Other errors of that read, such as its size limit, do not
// prevent a delete.
func checkNoRouteBelow(ctx context.Context, t tiers.Tier, path string) error {
	_, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantSubtree})
	if refusal, ok := errors.AsType[*tiers.ContractError](err); !ok || refusal.Tier != "router" {
		return nil
	}

	// The delete reaches the route's root only if the znodes in between exist.
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return err
	}
	own := t.Contract(path)
	for _, name := range v.Children {
		child := path + "/" + name
		if c := t.Contract(child); c.Tier != own.Tier && !(c.ReplicatedZxids && own.ReplicatedZxids) {
			return fmt.Errorf("cannot delete %s: it is the root of another tier's route: remove that route with \"strata routes\", or delete the other znodes separately: %w",
				child, tiers.ErrBadArguments)
		}
		if err := checkNoRouteBelow(ctx, t, child); err != nil {
			return err
		}
	}
	return nil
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
