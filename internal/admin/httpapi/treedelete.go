package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api/etag"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/tiers"
)

// deletion is a request to delete a znode. All its conditions must hold.
type deletion struct {
	path string
	// version is the expected Stat.Version, or nil. It is negative after an overflow. Unlike in
	// ZooKeeper's protocol, -1 matches only a znode with that version.
	version *int32
	zxid    *tiers.Zxid // the expected Stat.Mzxid, or nil
	headers etag.Condition
}

func parseDeletion(r *http.Request) (d deletion, err error) {
	q := r.URL.Query()
	d.path = q.Get("path")
	if d.headers, err = etag.Parse(r); err != nil {
		return d, err
	}
	if d.zxid, err = confighttp.ParseChangedZxid(r); err != nil {
		return d, err
	}

	if q.Has("version") || !d.headers.HasMatch() {
		var version int64
		version, err = strconv.ParseInt(q.Get("version"), 10, 32)
		d.version = new(int32(version))
	}
	switch reserved := checkDeletable(d.path); {
	case !tiers.ValidPath(d.path) || d.path == "/":
		err = invalidPath("path", d.path, "/config/limits")
	case reserved != nil:
		err = reserved
	case err != nil:
		err = fmt.Errorf("version=%q: want the znode's current version, as GET /v1/tree returns it, or no version and the ETag in If-Match: %w",
			q.Get("version"), tiers.ErrBadArguments)
	case r.Header.Get("Strata-Confirm") != "delete":
		err = fmt.Errorf("this deletes data: confirm it with the header Strata-Confirm: delete: %w",
			tiers.ErrBadArguments)
	}
	return d, err
}

// ServeDelete serves DELETE /v1/tree. With below=true, descendants are deleted first, and an error
// says whether some of them have been deleted.
func (z *Tree) ServeDelete(w http.ResponseWriter, r *http.Request) { z.serveJSON(w, r, z.remove) }

func (z *Tree) remove(r *http.Request, t data.Tree) (any, error) {
	d, err := parseDeletion(r)
	if err != nil {
		return nil, err
	}

	path, below := d.path, httpinput.Bool(r, "below")
	names, err := data.Children(r.Context(), t, path)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 && !below {
		return nil, fmt.Errorf("%s has %d children: add below=true to delete them too: %w", path,
			len(names), tiers.ErrNotEmpty)
	}

	stat, err := d.check(r.Context(), t)
	if err != nil {
		return nil, err
	}
	as := apptier.View{Tree: tiers.As(t.Tier(), authorOf(r))} // the history shows this author
	conditions, err := deleteIfUnchanged(r.Context(), as, path, &stat)
	for d.headers.IsSet() && lostRace(err) { // the headers decide about the new state too
		if stat, err = d.check(r.Context(), t); err != nil {
			return nil, err
		}
		conditions, err = deleteIfUnchanged(r.Context(), as, path, &stat)
	}
	if errors.Is(err, tiers.ErrNotEmpty) && below {
		if !t.Tier().Contract(path).Multi { // only a transaction can repeat the conditions
			conditions = nil
		}
		if err = checkNoRouteBelow(r.Context(), t.Tier(), path); err == nil {
			err = data.Delete(r.Context(), as, path, append(conditions, data.Recursive())...)
		}
	}
	return struct {
		Deleted string `json:"deleted"`
	}{path}, err
}

// lostRace reports whether a conditional delete was certainly not applied because another client
// has changed or deleted the znode.
func lostRace(err error) bool {
	// A custom tier can give any error as the cause of an unknown outcome.
	return !errors.Is(err, tiers.ErrUnknownOutcome) &&
		(errors.Is(err, tiers.ErrBadVersion) || errors.Is(err, tiers.ErrNoNode))
}

// check compares the znode with the conditions of d, and returns its Stat. On a tier without
// ExtendedOps, only this check detects a recreated znode. An eventual route has no other check.
func (d *deletion) check(ctx context.Context, t data.Tree) (tiers.Stat, error) {
	v, err := t.Tier().Read(ctx, tiers.Query{Path: d.path, Want: tiers.WantStat, Fresh: true})
	if err != nil {
		return tiers.Stat{}, err
	}
	state := etag.State{Exists: true, Mzxid: v.Stat.Mzxid}
	if d.headers.ListsVersion() {
		state.Version = confighttp.NumberOf(ctx, t, d.path, &v.Stat)
		if state.Version == confighttp.UnknownVersion {
			return tiers.Stat{}, fmt.Errorf("delete %s: %w: its history cannot be read, so nothing was deleted: retry",
				d.path, tiers.ErrUnavailable)
		}
	}
	if err := d.headers.Check("delete", d.path, state); err != nil {
		return tiers.Stat{}, err
	}
	if d.version != nil && v.Stat.Version != *d.version || d.zxid != nil && v.Stat.Mzxid != *d.zxid {
		return tiers.Stat{}, &tiers.OpError{Op: "delete", Path: d.path, Err: tiers.ErrBadVersion}
	}
	return v.Stat, nil
}

// deleteIfUnchanged deletes a znode that has no children, and still has the version and the Mzxid
// in stat. It returns the conditions that the tier supports, for a recursive delete to use after
// tiers.ErrNotEmpty.
func deleteIfUnchanged(
	ctx context.Context, t data.Tree, path string, stat *tiers.Stat,
) ([]data.Condition, error) {
	contract := t.Tier().Contract(path)
	if !contract.Conditional {
		return nil, data.Delete(ctx, t, path)
	}

	if contract.ExtendedOps {
		conditions := []data.Condition{data.IfVersion(stat.Version), data.IfMzxid(stat.Mzxid)}
		return conditions, data.Delete(ctx, t, path, conditions...)
	}
	if stat.Version == tiers.AnyVersion {
		return nil, &tiers.ContractError{
			Tier: contract.Tier, Path: path, What: "a conditional delete at version -1",
			Hint: "write the znode once more, and delete it at version 0",
		}
	}
	conditions := []data.Condition{data.IfVersion(stat.Version)}
	return conditions, data.Delete(ctx, t, path, conditions...)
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
