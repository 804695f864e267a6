package filesync

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Without a quorum, a pass cannot read values, but instances still come and go. It therefore
// replays each file: it renders the file with the values of the last successful pass and the local
// instances. That can neither revert a value nor mix two releases. Local values could do both, so
// they are never used.

// replayTimeout limits a replay's wait for each service, which may need a quorum too.
const replayTimeout = 10 * time.Second

type readKey struct {
	path string
	want tiers.Want
}

type readResult struct {
	view tiers.View
	err  error // a missing znode is an input too
}

// replayFiles returns the replayed content of every file, and the cause of the replay. A file that
// needs an unavailable input keeps its last content. After any other failure there is no content,
// as in a normal pass.
func (s *Syncer) replayFiles(r *renderer, cause error) (desired []content, err error) {
	r.replay = true
	for _, f := range s.files {
		if f.lastGood == nil {
			return nil, cause
		}
		r.reads, r.previousACLs = f.lastGood.reads, f.lastGood.acls
		c, err := s.renderFile(r, f)
		if isUnavailable(err) {
			c = *f.lastGood
		} else if err != nil {
			return nil, errors.Join(cause, updateError(f.File, err))
		}
		c.acls = f.lastGood.acls // r.acls has only those that this replay has reached
		desired = append(desired, c)
	}
	return desired, cause
}

// isUnavailable reports whether a read has failed because of an outage, or has hit replayTimeout.
func isUnavailable(err error) bool {
	return retry.Transient(err) || errors.Is(err, context.DeadlineExceeded)
}

// applyReplayed installs the result of replayFiles, and returns the files that it has updated. It
// leaves edited files alone, so that an operator can intervene during an outage.
func (s *Syncer) applyReplayed(ctx context.Context, desired []content) ([]string, error) {
	var changes []*change
	for i, c := range desired {
		f := s.files[i]
		if bytes.Equal(c.data, f.lastGood.data) || hasStage(f.File) {
			continue
		}
		if err := s.lock(ctx); err != nil {
			return nil, err
		}
		edit, err := s.planFile(ctx, f, *f.lastGood)
		if err == nil && edit == nil && !hasBackup(f.File) {
			changes = append(changes, &change{managedFile: f, from: f.attrs, to: *f.attrs, desired: c})
		}
	}
	if err := s.apply(ctx, changes, true); err != nil {
		return nil, err
	}
	for _, c := range changes {
		c.lastGood, c.lastStable = &c.desired, &c.desired
		s.cfg.Logger.Warn("file sync cannot read the current values, and has updated a file with the previous ones",
			"file", c.File)
	}
	return fileNames(changes), nil
}
