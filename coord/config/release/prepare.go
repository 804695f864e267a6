package release

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/tiers"
)

// Plan is a prepared release. It can be applied only while its paths still have the versions that
// [Prepare] read.
type Plan struct {
	Release
	Steps []Step // in the order of Release.Changes
	// Also holds additional operations, on other paths, that Apply commits in the release's
	// transaction.
	Also []tiers.Op

	tier  tiers.Tier
	undid string // name of the release that this plan rolls back, if any
}

// Step describes the change to one path, together with the path's current state.
type Step struct {
	Change
	Exists bool           // the path currently has a value
	Was    []byte         // the current value
	Before tiers.Revision // the current version; its Number is None if there is none
	// Forgets is true if the path's route keeps no history, so the change cannot be rolled back.
	Forgets bool
	// ACL is the ACL that the znode gets if the step creates it. Prepare sets it: the znode is
	// private to the caller if Release.As has digest credentials. Otherwise ACL is nil, and the
	// znode's ACL is derived from its parent's. When Undo recreates a deleted znode, it restores
	// that znode's previous ACL, as far as the nearest existing ancestor grants it.
	ACL     []tiers.ACL
	version int32      // the znode version that the transaction expects
	mzxid   tiers.Zxid // the znode's Stat.Mzxid, which tells it from a recreated znode
}

// Same reports whether the step leaves the path unchanged.
func (s *Step) Same() bool {
	if s.Delete || !s.Exists {
		return s.Delete && !s.Exists
	}
	return bytes.Equal(s.Was, s.Value)
}

// After returns the version number that the path will have after the step.
func (s *Step) After() int64 {
	switch {
	case s.Same():
		return s.Before.Number
	case s.Forgets && s.Delete:
		return None
	}
	return s.Before.Number + 1
}

// Again returns an operation that rewrites the path's current value unchanged, and fails if that
// value has been modified since Prepare. Committing it proves that the caller has write permission.
func (s *Step) Again() tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: s.Path, Data: s.Was, Version: s.version}
}

// Unchanged returns a check that fails if the path's existing value has been modified or recreated
// since Prepare. It requires tiers.Contract.ExtendedOps.
func (s *Step) Unchanged() tiers.Op { return steps.Unchanged(s.Path, &tiers.Stat{Mzxid: s.mzxid}) }

// Changes returns the number of paths that the plan changes.
func (p *Plan) Changes() int { return len(p.Changed()) }

// Prepare reads the current values and computes the changes that release r would make, without
// writing anything. It fails if r is invalid or a read fails. It returns a [*ChangedError] if a
// path does not have the version that [Change.Base] requires, and strata.ErrContract for paths on
// eventual routes. A release can delete a znode that has a TTL, but a value for it would expire, so
// Prepare fails with strata.ErrHasTTL, even if the znode already holds that value.
func Prepare(ctx context.Context, t Tree, r Release) (*Plan, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	p := &Plan{Release: r, Steps: make([]Step, len(r.Changes)), tier: t.Tier()}
	err := steps.Each(len(p.Steps), func(i int) (err error) {
		p.Steps[i], err = readCurrent(ctx, p.asCaller(), r.Changes[i].Path)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("release %s: %w", r.Name, err)
	}
	changed := &ChangedError{Name: r.Name}
	for i, c := range r.Changes {
		s := &p.Steps[i]
		s.Change, s.ACL = c, revert.CreatorACL(r.As)
		if err := s.keepJSON(ctx, p.asCaller()); err != nil {
			return nil, fmt.Errorf("release %s: %s: %w", r.Name, s.Path, err)
		}
		s.reuseManifest(ctx, p.tier)
		if c.Base != nil && *c.Base != s.Before.Number {
			changed.Changes = append(changed.Changes, Difference{c.Path, *c.Base, s.Before})
		}
	}
	if len(changed.Changes) > 0 {
		return nil, changed
	}
	if err := p.refuseTTLs(ctx); err != nil {
		return nil, fmt.Errorf("release %s: %w", r.Name, err)
	}
	return p, nil
}

// refuseTTLs returns tiers.ErrHasTTL if the plan has a value for a znode that will expire. Apply
// detects a znode that is created or recreated afterwards.
func (p *Plan) refuseTTLs(ctx context.Context) error {
	return steps.Each(len(p.Steps), func(i int) (err error) {
		if s := &p.Steps[i]; s.Exists && !s.Delete {
			_, err = steps.RefuseTTL(ctx, p.asCaller(), s.Path, false)
		}
		return err
	})
}

// asCaller returns a tier that reads and writes with the ACL identities in Release.As.
func (p *Plan) asCaller() tiers.Tier { return tiers.As(p.tier, p.As...) }

// maxReadAttempts limits how often readCurrent retries after a concurrent write.
const maxReadAttempts = 100

// readCurrent returns a Step that holds the current value and version of path.
func readCurrent(ctx context.Context, t tiers.Tier, path string) (s Step, err error) {
	c, err := steps.AwaitContract(ctx, t, path)
	if err != nil {
		return s, err
	}
	if !c.ReplicatedZxids || !c.Multi {
		return s, &tiers.ContractError{Tier: c.Tier, Path: path, What: "a release",
			Hint: "route the path to the readonly or the strong tier"}
	}
	newest := versions.Newest(path)
	newest.Fresh = true
	for range maxReadAttempts {
		log, err := t.Read(ctx, newest)
		s.Before = tiers.Revision{Number: None}
		s.Forgets = errors.Is(err, tiers.ErrNoHistory) || errors.Is(err, tiers.ErrContract)
		switch {
		case errors.Is(err, tiers.ErrNoNode):
			return s, nil
		case s.Forgets:
		case err != nil:
			return s, err
		case log.Stat == tiers.Stat{}:
			s.Before = log.History[0]
			return s, checkDeletionVisible(ctx, t, path, &s.Before)
		}
		// The history lists no data, so the current value needs a read of its own.
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
		switch missing := errors.Is(err, tiers.ErrNoNode); {
		case missing && s.Forgets:
			return s, nil
		case err != nil && !missing:
			return s, err
		case s.Forgets:
			s.Before = tiers.Revision{Number: int64(v.Stat.Version), Zxid: v.Stat.Mzxid,
				Time: time.UnixMilli(v.Stat.Mtime), Size: len(v.Data)}
		case missing || v.Stat.Mzxid != log.Stat.Mzxid || v.Stat.Aversion != log.Stat.Aversion:
			continue // The znode changed between the reads.
		default:
			s.Before = log.History[0]
		}
		s.Exists, s.Was, s.version, s.mzxid = true, v.Data, v.Stat.Version, v.Stat.Mzxid
		return s, nil
	}
	return s, fmt.Errorf("read %s for the release: %w: other clients keep changing the value", path, tiers.ErrBadVersion)
}

// checkDeletionVisible checks that the caller can see the end of a deleted znode's version history:
// the newest visible entry must be the deletion, with no entry after it. If ACLs hide newer
// entries, it returns tiers.ErrNoAuth, because a release could not record the correct version
// numbers.
func checkDeletionVisible(
	ctx context.Context, t tiers.Tier, path string, latest *tiers.Revision,
) error {
	if !latest.Deleted {
		return &tiers.OpError{Op: "read", Path: path, Err: tiers.ErrNoAuth}
	}
	_, err := revert.ReadVersion(ctx, t, path, latest.Number+1)
	if errors.Is(err, tiers.ErrNoRevision) {
		return nil
	}
	return err
}
