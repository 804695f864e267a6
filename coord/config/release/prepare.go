package release

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/revert"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// Plan is a release that is ready to be applied to the values that it was prepared for.
type Plan struct {
	Release
	Steps []Step // in the order of Release.Changes
	// Also are further ops of the same commit, on other paths.
	Also []tiers.Op

	tier  tiers.Tier
	undid string // the release that it takes back; empty: none
}

// Step is what a release does with one path, and what was there before.
type Step struct {
	Change
	Exists bool           // the path has a value now
	Was    []byte         // that value
	Before tiers.Revision // the present version. Its Number is None if the path has never existed
	// Forgets: the route of the path keeps no former versions, so this can't be taken back.
	Forgets bool
	// ACL applies if the step creates the znode. Prepare makes it private to the caller if
	// Release.As has digest credentials, and open otherwise. Undo uses the previous ACL.
	ACL     []tiers.ACL
	version int32 // the znode's, for the txn
}

// Same tells that the step changes nothing.
func (s *Step) Same() bool {
	if s.Delete || !s.Exists {
		return s.Delete && !s.Exists
	}
	return bytes.Equal(s.Was, s.Value)
}

// After is the number of the version that the step makes.
func (s *Step) After() int64 {
	switch {
	case s.Same():
		return s.Before.Number
	case s.Forgets && s.Delete:
		return None
	}
	return s.Before.Number + 1
}

// Again is the op that gives the path the value which it has, unless somebody has changed that
// since Prepare. So it shows who may write it.
func (s *Step) Again() tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: s.Path, Data: s.Was, Version: s.version}
}

// Changes tells how many paths change.
func (p *Plan) Changes() (n int) {
	for i := range p.Steps {
		if !p.Steps[i].Same() {
			n++
		}
	}
	return n
}

// Prepare looks what a release would change. It changes nothing. Errors: what is wrong with the
// release; a *ChangedError if a value is not at the Base of its change; tiers.ErrContract on
// eventual routes; those of Tier.Read.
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
		s.unpacked(ctx, p.tier)
		if c.Base != nil && *c.Base != s.Before.Number {
			changed.Changes = append(changed.Changes, Difference{c.Path, *c.Base, s.Before})
		}
	}
	if len(changed.Changes) > 0 {
		return nil, changed
	}
	return p, nil
}

// asCaller returns the plan's tier with the identities in Release.As.
func (p *Plan) asCaller() tiers.Tier { return tiers.As(p.tier, p.As...) }

// maxReadAttempts limits how often readCurrent retries after a concurrent write.
const maxReadAttempts = 100

// readCurrent returns a Step that holds the current value and version of path.
func readCurrent(ctx context.Context, t tiers.Tier, path string) (s Step, err error) {
	if c := t.Contract(path); !c.ReplicatedZxids || !c.Multi {
		return s, &tiers.ContractError{Tier: c.Tier, Path: path, What: "a release",
			Hint: "route the path to the readonly or the strong tier"}
	}
	for range maxReadAttempts {
		log, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantHistory, Fresh: true})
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
		// The history omits versions that the caller may not read, so its first entry is the
		// current version only if the znode itself is readable.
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
		s.Exists, s.Was, s.version = true, v.Data, v.Stat.Version
		return s, nil
	}
	return s, fmt.Errorf("read %s: %w: the value changes continuously", path, tiers.ErrBadVersion)
}

// checkDeletionVisible returns tiers.ErrNoAuth if the deleted path has versions after latest that
// are hidden from the caller. A release could not record the correct version numbers.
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
