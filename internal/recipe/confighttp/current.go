package confighttp

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/tiers"
)

// currentVersion is the state of a znode. The znode decides whether a value exists and what its
// data is. Its history, if it has one, only adds the version's number, author and message.
type currentVersion struct {
	storedVersion
	ephemeral bool
	// unconfirmed is set if no quorum has confirmed the read, so that another server may be ahead.
	unconfirmed bool
}

// openCurrent returns the current version of path, or tiers.ErrNoNode. With that error, the field
// unconfirmed is valid too. If want is tiers.WantStat, the result may lack the data.
func (h *Handler) openCurrent(
	ctx context.Context, path string, want tiers.Want,
) (v currentVersion, err error) {
	if err := versions.CheckPath(path); err != nil {
		return v, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	// An eventual route has neither a quorum nor a history. The contract is empty while an agent
	// does not know the routes.
	tier := h.cfg.Node.Tier()
	if c := tier.Contract(path); c.Tier != "" && !c.ReplicatedZxids && !c.Histories {
		view, err := tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
		v = h.versionOfZnode(path, &view)
		v.unconfirmed = !c.Linearizable
		return v, err
	}

	err = withQuorum(ctx, h.cfg.Node, path, func(ctx context.Context) (err error) {
		v, err = h.openConfirmed(ctx, path, want)
		return err
	})
	if errors.Is(err, errNoQuorum) {
		v, err = h.openWithoutQuorum(ctx, path)
		v.unconfirmed = true
	}
	return v, err
}

// openConfirmed implements openCurrent with a quorum. It starts with the history, whose small
// response lets an agent take the data from its cache.
func (h *Handler) openConfirmed(
	ctx context.Context, path string, want tiers.Want,
) (currentVersion, error) {
	tier, q := h.cfg.Node.Tier(), versions.Newest(path)
	q.Fresh = true
	history, err := tier.Read(ctx, q)
	switch {
	// The ACL of a deleted znode can hide its history, but not that the znode is missing.
	case lacksHistory(err), errors.Is(err, tiers.ErrNoAuth):
		return h.openWithoutHistory(ctx, path, history.Zxid)
	case err != nil:
		return currentVersion{}, err
	// A history omits an ephemeral znode, and so can end with the deletion of its predecessor.
	case len(history.History) == 0, history.Stat.EphemeralOwner != 0:
		return h.openWithoutHistory(ctx, path, history.Zxid)
	case history.History[0].Deleted:
		return currentVersion{}, &tiers.OpError{Op: "read", Path: path, Err: tiers.ErrNoNode}
	case history.Stat == tiers.Stat{}: // an ACL may hide only the deletion
		return h.openWithoutHistory(ctx, path, history.Zxid)
	}

	newest := alignWithZnode(history).History[0]
	v := storedVersion{tier: tier, path: path, revision: newest}
	if want == tiers.WantStat {
		return currentVersion{storedVersion: v}, nil
	}

	// The history has identified the current data, so any replica or cache that has it will do.
	local, err := tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Prefix: true})
	if err == nil && local.Stat.Mzxid == newest.Zxid {
		v.raw, v.revision.Size = local.Data, completeSize(path, local.Data)
		return currentVersion{storedVersion: v}, nil
	}
	v, err = h.openVersion(ctx, path, newest.Number)
	v.revision.Zxid = newest.Zxid
	return currentVersion{storedVersion: v}, err
}

// openWithoutHistory reads a znode that no history describes. confirmed is a zxid that a quorum
// has confirmed during the request, or 0. A replica that has reached it needs no second round.
func (h *Handler) openWithoutHistory(
	ctx context.Context, path string, confirmed tiers.Zxid,
) (currentVersion, error) {
	tier := h.cfg.Node.Tier()
	// An agent learns from this read to cache the value of a readonly route, for outages.
	if confirmed != 0 || !tier.Contract(path).Linearizable {
		view, err := tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Prefix: true})
		responded := err == nil || errors.Is(err, tiers.ErrNoNode)
		if responded && confirmed != 0 && view.Zxid >= confirmed {
			view.Staleness = 0
			return h.versionOfZnode(path, &view), err
		}
	}
	view, err := tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
	return h.versionOfZnode(path, &view), err
}

// versionOfZnode converts the result of a read of a znode's data. The version's number is that of
// the Stat, as in a conditional write to a path without a history.
func (h *Handler) versionOfZnode(path string, view *tiers.View) currentVersion {
	return currentVersion{
		storedVersion: storedVersion{
			tier: h.cfg.Node.Tier(), path: path, raw: view.Data, staleness: view.Staleness,
			revision: tiers.Revision{
				Number: int64(view.Stat.Version), Zxid: view.Stat.Mzxid,
				Time: time.UnixMilli(view.Stat.Mtime), Size: completeSize(path, view.Data),
			},
		},
		ephemeral: view.Stat.EphemeralOwner != 0,
	}
}

// lacksHistory reports whether the read of a history has failed because the path has none.
func lacksHistory(err error) bool {
	return errors.Is(err, tiers.ErrNoHistory) || errors.Is(err, tiers.ErrContract)
}
