// Package steps provides operations that client libraries such as coord/lock and coord/config
// share: creating a path's ancestors, and resolving the outcome of a transaction.
package steps

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/cleanup"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// NodeOf returns the node or agent behind p, which may be a session. If that is unknown, it
// returns p.
func NodeOf(p tiers.Provider) tiers.Provider {
	if s, ok := p.(*session.Session); ok {
		if e := apptier.EntryOf(s.Tier()); e != nil {
			return e.Node
		}
	}
	return p
}

// LoggerOf returns the logger of the node or agent behind s. If that is unknown, the result
// discards all records.
func LoggerOf(s *session.Session) *slog.Logger {
	if e := apptier.EntryOf(s.Tier()); e != nil && e.Log != nil {
		return e.Log.Logger
	}
	return slog.New(slog.DiscardHandler)
}

// CheckPath returns an error unless path is an absolute znode path other than "/".
func CheckPath(path string) error {
	if path != "/" && tiers.ValidPath(path) {
		return nil
	}
	fault := cmp.Or(pathcheck.Fault(path), "the path is the root")
	return &tiers.OpError{Op: "path", Path: path, Err: fmt.Errorf("%w: %s", tiers.ErrBadArguments, fault)}
}

// Parent returns the parent of path, which is "/" for a top-level znode.
func Parent(path string) string { return tiers.ParentPath(path) }

// IsOpen reports whether every client may read and write the znode at path or, if it does not
// exist, create it. It reads a state no older than the given zxid.
func IsOpen(ctx context.Context, t tiers.Tier, path string, minZxid tiers.Zxid) (bool, error) {
	need := tiers.PermRead | tiers.PermWrite
	for {
		open, err := AnyoneMay(ctx, t, path, need, minZxid)
		if !errors.Is(err, tiers.ErrNoNode) || path == "/" {
			return open, err
		}
		path, need = Parent(path), tiers.PermCreate
	}
}

// AnyoneMay reports whether a znode's ACL grants the given permissions to every client. It reads a
// state no older than the given zxid.
func AnyoneMay(
	ctx context.Context, t tiers.Tier, path string, need tiers.Perm, minZxid tiers.Zxid,
) (bool, error) {
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL, AtLeast: minZxid})
	if errors.Is(err, tiers.ErrNoAuth) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	var has tiers.Perm
	for _, a := range v.ACL {
		if a.Who == tiers.Anyone {
			has |= a.Perms
		}
	}
	return len(v.ACL) == 0 || has&need == need, nil
}

// Settle blocks until every transaction that the session has submitted to path's tier is decided:
// it has been applied, or never will be. To find out, it submits a no-op that every tier supports,
// the deletion of a nonexistent znode, which is ordered after those transactions. It retries until
// ctx is done, and then reports that the outcome is still unknown. unknown is the error of the
// transaction in doubt.
func Settle(
	ctx context.Context, t tiers.Tier, session tiers.SessionID, path string, unknown error,
) error {
	never := Delete(path + "/" + rand.Text())
	var attempts retry.Attempts
	attempts.Record(ctx, unknown)
	return attempts.Do(ctx, retry.Transient, func() error {
		err := ApplyInSession(ctx, t, session, never)
		if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNoAuth) {
			return nil // ACLs are checked when a txn is applied, so a denial is ordered too
		}
		return err
	})
}

// KeepUnknown returns the error of a call that has failed with err while it was resending a
// transaction. lost is the unknown outcome of an earlier attempt, or nil. That attempt may have
// been applied, so the result does not match err, unless err is a defect of the transaction itself.
func KeepUnknown(lost, err error) error {
	switch {
	case lost == nil, err == nil, errors.Is(err, tiers.ErrUnknownOutcome),
		errors.Is(err, tiers.ErrInvalidACL), errors.Is(err, tiers.ErrTooLarge):
		return err
	}
	return fmt.Errorf("%w; the retry failed: %s", lost, err.Error())
}

// Discard starts the deletion of an ephemeral znode that only this session can have created.
func Discard(s *session.Session, path string) *cleanup.Task {
	return cleanup.Start(s, path, func(ctx context.Context) error {
		return ApplyInSession(ctx, s.Tier(), s.ID(), Delete(path))
	})
}
