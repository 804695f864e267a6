package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/tiers"
)

// Never is the version number of a path that has no value and no version history.
const Never int64 = -1

// ChangedError indicates that a conditional write was rejected because the value has changed since
// the caller read it. It wraps strata.ErrBadVersion.
type ChangedError struct {
	Path string
	Seen int64 // the version or zxid that the caller expected, or Never
	// Is describes the value's current version, including its author and time if the path keeps a
	// version history. If the path has no value, Is describes its deletion or, if no history
	// records one, has the Number [Never].
	Is tiers.Revision
}

func (e *ChangedError) Error() string {
	text := fmt.Sprintf("%s has changed since it was read: current version is %d, expected %d",
		e.Path, e.Is.Number, e.Seen)
	switch {
	case e.Is.Number == Never || e.Is.Deleted:
		text = e.Path + " has been deleted since it was read"
	case e.Seen == Never:
		text = e.Path + " has been created since it was last checked"
	case e.Seen == e.Is.Number, e.Seen > math.MaxInt32: // the zxid differs
		text = e.Path + " has changed, or was deleted and recreated, since it was read"
	}
	var who []string
	for _, id := range e.Is.Who {
		who = append(who, id.ID)
	}
	if len(who) > 0 {
		text += fmt.Sprintf("; last changed by %q", strings.Join(who, " "))
	}
	if e.Is.Note != "" {
		text += fmt.Sprintf(", with the message %q", e.Is.Note)
	}
	return text + ": read the current value and retry"
}

// Unwrap returns strata.ErrBadVersion.
func (e *ChangedError) Unwrap() error { return tiers.ErrBadVersion }

// PutIf is like [Put], but writes only if the value still has the version number that the caller
// passes as seen. Pass the Number of a tiers.Revision, or [Never] to create the value. If the path
// keeps no version history, pass the znode's Stat.Mzxid. Its Stat.Version is accepted too, but
// repeats when the znode is deleted and recreated.
//
// PutIf fails with a [*ChangedError] if the version differs, and with strata.ErrContract on an
// eventual route, which cannot compare versions.
func PutIf(
	ctx context.Context, node Node, path string, value []byte, seen int64, message string,
	as ...tiers.Identity,
) (tiers.Stat, error) {
	t := newWriter(node, message, as)
	for {
		is, stat, err := currentVersion(ctx, node, path, as)
		if err != nil {
			return tiers.Stat{}, err
		}
		missing := is.Number == Never || is.Deleted
		matches := seen == is.Number || missing && seen == Never || !missing && seen == int64(is.Zxid)
		if !matches {
			return tiers.Stat{}, &ChangedError{Path: path, Seen: seen, Is: is}
		}
		if missing {
			stat, err = t.create(ctx, path, slices.Clone(value))
		} else {
			stat, err = t.replace(ctx, path, slices.Clone(value), &stat)
		}
		if !steps.IsConflict(err) {
			return stat, err
		}
		// Another client wrote first. The next iteration reports the new version.
	}
}

// currentVersion returns the current version of path. If the znode exists, the Zxid is its Mzxid,
// which differs from the zxid in the history after a restore. It needs a quorum, because a stale
// version would be reported as a conflict.
func currentVersion(
	ctx context.Context, node Node, path string, as []tiers.Identity,
) (tiers.Revision, tiers.Stat, error) {
	set := tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: path}}}
	c, err := steps.AwaitContract(ctx, node.Tier(), path)
	if err != nil {
		return tiers.Revision{}, tiers.Stat{}, err
	}
	if _, err := c.Refusal(&set); err != nil {
		return tiers.Revision{}, tiers.Stat{}, err
	}
	v, err := versions.ReadFresh(ctx, node, versions.Newest(path, as...))
	// The history omits an ephemeral znode, and so can end with the deletion of its predecessor.
	if err == nil && len(v.History) > 0 && v.Stat.EphemeralOwner == 0 {
		current := v.History[0]
		current.Zxid = cmp.Or(v.Stat.Mzxid, current.Zxid)
		return current, v.Stat, nil
	}
	if err == nil || errors.Is(err, tiers.ErrNoHistory) || errors.Is(err, tiers.ErrContract) {
		v, err = versions.ReadFresh(ctx, node, tiers.Query{Path: path, Want: tiers.WantStat, Caller: as})
	}
	if errors.Is(err, tiers.ErrNoNode) {
		return tiers.Revision{Number: Never}, tiers.Stat{}, nil
	}
	return tiers.Revision{Number: int64(v.Stat.Version), Zxid: v.Stat.Mzxid}, v.Stat, err
}

// RollbackIf is like [Rollback], but fails with a [*ChangedError] unless the value still has the
// version number that the caller passes as seen. See [PutIf].
func RollbackIf(
	ctx context.Context, node Node, path string, number, seen int64, message string,
	as ...tiers.Identity,
) (int64, error) {
	return rollback(ctx, node, path, number, &seen, message, as)
}
