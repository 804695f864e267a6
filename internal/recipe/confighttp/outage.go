package confighttp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// The current version of a value is normally confirmed by a quorum. That read would wait for
// seconds in an outage, and would then fail at an agent whose cache has the value.
// Except on strong routes, it is therefore abandoned as soon as the node reports the outage, and
// replaced by two steps:
//
//  1. The route's ordinary read supplies the data, subject to its ACL and its max-staleness.
//  2. A member's replica of the history supplies the version's number and author. Agents cache no
//     history, so the number is UnknownVersion if no member provides it.

const (
	// outagePollInterval is how often a read that waits for a quorum checks for an outage.
	outagePollInterval = 50 * time.Millisecond
	// localHistoryTimeout limits the wait for the history of a value that has already been read. A
	// member without a quorum never responds if its replica is older than the agent's cache.
	localHistoryTimeout = 250 * time.Millisecond
)

var errNoQuorum = fmt.Errorf("%w: no quorum is reachable", tiers.ErrUnavailable)

// withQuorum calls read, which needs a quorum to read path, and returns its error. It returns
// errNoQuorum instead if an outage prevents or interrupts the read. A read of a strong route is
// left to wait, because a short partition must not make its result stale.
func withQuorum(
	ctx context.Context, node config.Node, path string, read func(context.Context) error,
) error {
	if node.Tier().Contract(path).Linearizable {
		return read(ctx)
	}
	// A member reports a returning quorum to its agents with a delay, so the read gets a first try.
	if apptier.Disconnected(node) {
		return errNoQuorum
	}

	interrupted, err := apptier.UntilOutage(ctx, node, outagePollInterval, read)
	_, limited := errors.AsType[*tiers.LimitedError](err)
	// The read can detect the outage first, and a wrapper of the node may not report it at all.
	unavailable := errors.Is(err, tiers.ErrUnavailable) && !limited && ctx.Err() == nil
	if interrupted || unavailable {
		return errNoQuorum
	}
	return err
}

// openWithoutQuorum returns the latest version of path that the node can read during an outage.
func (h *Handler) openWithoutQuorum(ctx context.Context, path string) (currentVersion, error) {
	view, err := versions.ReadLocal(ctx, h.cfg.Node, tiers.Query{Path: path, Want: tiers.WantData})
	v := h.versionOfZnode(path, &view)
	if err != nil || !mayHaveHistory(v.tier, path, &view.Stat) {
		return v, err
	}

	history, err := localHistory(ctx, h.cfg.Node, versions.Since(path, view.Stat.Mzxid))
	if r, listed := revisionOf(history.History, &view.Stat); listed {
		r.Size = v.revision.Size
		v.revision = r
	} else if !lacksHistory(err) {
		v.revision.Number = UnknownVersion
	}
	return v, nil
}

// localHistory reads a history from the replica of a member without a quorum.
func localHistory(ctx context.Context, node config.Node, q tiers.Query) (tiers.View, error) {
	if apptier.Disconnected(node) {
		return tiers.View{}, errNoQuorum
	}
	ctx, cancel := context.WithTimeout(ctx, localHistoryTimeout)
	defer cancel()
	view, err := versions.ReadLocal(ctx, node, q)
	return alignWithZnode(view), err
}

// revisionOf returns the entry of a history that describes the data of the znode with this Stat.
func revisionOf(history []tiers.Revision, stat *tiers.Stat) (r tiers.Revision, listed bool) {
	i := slices.IndexFunc(history, func(r tiers.Revision) bool { return r.Zxid == stat.Mzxid })
	if i < 0 {
		return tiers.Revision{}, false
	}
	return history[i], true
}

// isUnreachable reports whether a read has failed for lack of a response, as opposed to a refusal.
func isUnreachable(err error) bool {
	return retry.Transient(err) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, context.Canceled)
}
