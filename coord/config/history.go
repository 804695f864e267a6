package config

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Log returns the retained versions of path, newest first. The first entry is the current version
// or the deletion of the znode. A version is listed only if both its ACL at the time and the
// znode's current ACL allow the given identities to read it. If the znode is deleted, the ACL of
// its nearest ancestor must allow that too. Large versions whose chunks were garbage-collected are
// omitted. With only the create permission on that ancestor, the deletion is listed without data.
//
// Log fails with tiers.ErrNoHistory if the route keeps no history, strata.ErrContract on an
// eventual route, and strata.ErrNoNode if the path is unknown. Without a quorum, it reads a member's
// replica on a readonly route, and fails on a strong one.
func Log(
	ctx context.Context, node Node, path string, as ...tiers.Identity,
) ([]tiers.Revision, error) {
	v, err := versions.ReadLatest(ctx, node, tiers.Query{Path: path, Want: tiers.WantHistory, Caller: as})
	if err != nil {
		return nil, err
	}
	collected := make([]bool, len(v.History))
	// If it is unknown whether a large version's chunks still exist, for example without a quorum,
	// the version stays listed.
	_ = steps.Each(len(v.History), func(i int) error {
		r := &v.History[i]
		if r.Size != large.ManifestSize || r.Deleted {
			return nil
		}
		w, _ := versions.Read(ctx, node, path, r.Number, as)
		if size, is := large.Size(path, w.Data); is {
			r.Size = int(size)
			collected[i] = i > 0 &&
				errors.Is(large.Check(ctx, node.Tier(), path, w.Data), large.ErrGone)
		}
		return nil
	})
	var retained []tiers.Revision
	for i, r := range v.History {
		if !collected[i] {
			retained = append(retained, r)
		}
	}
	return retained, nil
}

// At returns the data and metadata of one version of path. The caller must not modify the data. At
// returns the same errors as [Log], and tiers.ErrNoRevision if the version is not retained.
func At(
	ctx context.Context, node Node, path string, number int64, as ...tiers.Identity,
) ([]byte, tiers.Revision, error) {
	v, err := versions.Read(ctx, node, path, number, as)
	if err != nil {
		return nil, tiers.Revision{}, err
	}
	r := v.History[0]
	data, err := readFullValue(ctx, node, path, v.Data)
	if err != nil {
		return nil, tiers.Revision{}, err
	}
	r.Size = len(data)
	return data, r, nil
}

// readFullValue returns the value of a version, fetching its chunks if data is a large-value
// manifest.
func readFullValue(ctx context.Context, node Node, path string, data []byte) ([]byte, error) {
	data, err := large.Read(ctx, node.Tier(), path, data, nil)
	return data, versions.ChunkError(path, err)
}

// Put unconditionally sets the value of the znode at path, and stores the message in its version
// history. It creates the znode and its parents if they are missing. The write is authorized with
// the given identities.
//
// Put fails with strata.ErrHasTTL if the znode has a TTL, because the value would expire with it.
// Delete the znode first, or renew it with package data. The check is skipped if the caller may not
// read the znode, or if that read fails. On an eventual route, it can miss a znode that has just
// been created at another member.
func Put(
	ctx context.Context, node Node, path string, value []byte, message string, as ...tiers.Identity,
) (tiers.Stat, error) {
	return newWriter(node, message, as).put(ctx, path, slices.Clone(value))
}

// Rollback writes the data of an earlier version as a new version, and returns the new number. An
// existing znode keeps its ACL. A deleted znode and its parents are recreated with the ACLs that
// they had, without the permissions that their nearest existing ancestor does not grant. Rollback
// overwrites concurrent changes; [RollbackIf] does not.
//
// Errors: those of At; strata.ErrBadArguments for the current version or a deletion;
// strata.ErrHasTTL as for [Put]; strata.ErrNoAuth if the caller may not restore an ACL, or if the
// current ACL would disclose a protected version.
//
// Readers that were added to the original znode's ACL do not block a rollback, because only its
// administrators can add them. If a znode was made world-readable before it was deleted, the ACL of
// the restored version takes the place of its last ACL. If that ACL and the ancestor have no
// permission in common, only a super user can access the recreated znode.
//
// Additional readers of a recreated znode do block the rollback to a protected version, because
// any client with access to the parent could have recreated it.
func Rollback(
	ctx context.Context, node Node, path string, number int64, message string,
	as ...tiers.Identity,
) (int64, error) {
	return rollback(ctx, node, path, number, nil, message, as)
}

func rollback(
	ctx context.Context, node Node, path string, number int64, seen *int64, message string,
	as []tiers.Identity,
) (int64, error) {
	old, err := versions.Read(ctx, node, path, number, as)
	switch {
	case err != nil:
		return 0, err
	case old.History[0].Deleted:
		return 0, fmt.Errorf("%w: version %d of %s is a deletion: delete the znode, or choose another version", tiers.ErrBadArguments, number, path)
	}
	if old.Data, err = readFullValue(ctx, node, path, old.Data); err != nil {
		return 0, err
	}

	if message == "" {
		message = fmt.Sprintf("rollback to version %d", number)
	}
	t := newWriter(node, message, as)
	var attempts retry.Attempts
	for {
		now, err := versions.ReadFresh(ctx, node, versions.Newest(path, as...))
		if err != nil {
			return 0, attempts.Explain(ctx, err)
		}
		last := now.History[0]
		deleted := now.Stat == tiers.Stat{} // last.Deleted is false if the deletion is hidden.
		// The history omits an ephemeral znode, and has another zxid than the znode after a restore.
		if !deleted {
			last.Zxid, last.Deleted = now.Stat.Mzxid, false
		}
		if seen != nil && *seen != last.Number && (last.Deleted || *seen != int64(last.Zxid)) {
			return 0, &ChangedError{Path: path, Seen: *seen, Is: last}
		}
		if last.Number == number && !deleted {
			return 0, fmt.Errorf("%w: version %d of %s is already the current version",
				tiers.ErrBadArguments, number, path)
		}

		if deleted {
			err = t.recreate(ctx, path, &old)
		} else if err = revert.CheckOverwrite(ctx, t.asCaller(), path, &old); err == nil {
			_, err = t.replace(ctx, path, old.Data, &now.Stat)
		}
		switch {
		case err == nil:
			return last.Number + 1, nil
		case !steps.IsConflict(err):
			return 0, attempts.Explain(ctx, err)
		}
		if err := attempts.Wait(ctx, retry.ErrConflict); err != nil {
			return 0, fmt.Errorf("roll back %s: %w", path, err)
		}
	}
}
