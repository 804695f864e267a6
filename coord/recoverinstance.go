package coord

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// maxDataAge is how much older than an instance's last stop its data may be before it is outdated.
// It covers the stop of a whole fleet, in which the votes move to the instances that stop last.
const maxDataAge = time.Minute

// recoverInstance implements RecoverDir for the directory of an instance with Role Auto.
func recoverInstance(dir string, o RecoverOptions) (_ Remains, _ tiers.Zxid, err error) {
	d, err := fleet.OpenDir(atomicfile.FS{}, dir, "")
	if err != nil {
		return Remains{}, 0, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()

	memberDir := filepath.Join(dir, fleet.MemberDir)
	previous := !d.State().Votes && !d.RecoveryUnfinished()
	if previous && datadir.StoredName(memberDir) == "" {
		return Remains{}, 0, fmt.Errorf("coord: %s: %w: instance %s has no voter's data: recover the directory of an instance that has been a voter", dir, ErrNoState, d.State().Name)
	}
	s, err := openSurvivor(memberDir, o)
	if err != nil {
		return Remains{}, 0, err
	}
	defer func() { err = errors.Join(err, s.dir.Close()) }()

	found := s.remains()
	if previous {
		if err := describeAge(&found, s, d.LastAlive()); err != nil {
			return Remains{}, 0, err
		}
	}
	switch {
	case o.DryRun:
		return found, 0, nil
	case found.Outdated && !o.AllowOutdated:
		return Remains{}, 0, outdatedError(dir, &found)
	}

	if err := finishRecovery(dir, d, s); err != nil { // an interrupted one
		return Remains{}, 0, err
	}
	if err := d.BeginRecovery(); err != nil {
		return Remains{}, 0, err
	}
	if err := s.rewrite(); err != nil {
		return Remains{}, 0, err
	}
	found.Kept = s.found.Kept
	return found, s.zxid, finishRecovery(dir, d, s)
}

// describeAge sets the fields of r that describe a previous voter. Its data is dated by the log,
// because its member may have run for longer without a leader.
func describeAge(r *Remains, s *survivor, stopped time.Time) (err error) {
	if r.AsOf, err = strong.LastEntryTime(s.raftDir(), &s.found); err != nil {
		return fmt.Errorf("coord: %w", err)
	}
	// A stop that precedes the data was followed by a run of a release that records none.
	if r.AsOf.Sub(stopped) <= maxDataAge {
		r.Stopped = stopped.UTC()
	}
	r.PreviousVoter = true
	r.Outdated = cmp.Or(r.Stopped, time.Now()).Sub(r.AsOf) > maxDataAge
	return nil
}

func outdatedError(dir string, r *Remains) error {
	ran := "may have kept running, because its release recorded no stop"
	if !r.Stopped.IsZero() {
		ran = "ran until " + r.Stopped.Format(time.RFC3339)
	}
	return fmt.Errorf("coord: %s: %w: it lacks all writes after %s, and instance %s %s: recover a more recent voter, restore a newer backup, or accept the loss with --allow-outdated (RecoverOptions.AllowOutdated)",
		dir, ErrOutdatedData, r.AsOf.Format(time.RFC3339), r.Member, ran)
}

// finishRecovery takes the steps that follow the replacement of the Raft directory, if they are
// unfinished. Each of them can be repeated.
func finishRecovery(dir string, d *fleet.Dir, s *survivor) error {
	if !d.RecoveryUnfinished() {
		return nil
	}
	if err := s.clearIdentity(); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(dir, disk.Folder)); err != nil {
		return fmt.Errorf("coord: delete the cache of the previous cluster: %w", err)
	}
	return d.FinishRecovery()
}

// resumeRecovery completes an interrupted recovery that has taken effect, before the instance starts.
func resumeRecovery(dir string, d *fleet.Dir, log *slog.Logger) error {
	if !d.RecoveryUnfinished() {
		return nil
	}
	log.Warn("finishing an interrupted recovery of this instance's directory", "dir", dir)
	// The inspection also installs the new Raft directory, if only its final rename is missing.
	s, err := openSurvivor(filepath.Join(dir, fleet.MemberDir), RecoverOptions{Logger: log})
	if err != nil {
		return err
	}
	return errors.Join(finishRecovery(dir, d, s), s.dir.Close())
}
