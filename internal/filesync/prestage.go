package filesync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// A failed pass keeps the files. If the stable values are missing or invalid, a canary would
// therefore keep the files of a release that was rolled back.
//
// The first update of a file with staged values keeps its backup, and records the names of the
// releases. Both are on disk, because an exit of this process is one cause of a rollback. They last
// until one of these events:
//
//   - A pass succeeds without staged values in the file. The sidecars are deleted.
//   - A pass fails, and all the releases have been promoted. The sidecars are deleted.
//   - A pass fails, and one of the releases has been rolled back. The backup is restored.
//
// Each file has its own list of releases, so that a rollback does not undo a promotion or an
// ordinary write in another file.
//
// The names are written before the update, and deleted after the backup, so that no crash leaves a
// staged file or a backup without them.

// maxReleasesRead is the number of bytes that are read from a releasesSidecar. It is about twice
// the size of the longest names of all releases that can be active.
const maxReleasesRead = 4 << 10

// preStageSidecars maps the sidecars of an unfinished update to those that outlast it.
func preStageSidecars() map[string]string {
	return map[string]string{backupSidecar: preStageSidecar, absentSidecar: preStageAbsentSidecar}
}

// beginStage records the staged releases for the files that have none yet.
func beginStage(changes []*change) error {
	for _, c := range changes {
		if len(c.desired.staged) == 0 || hasStage(c.File) {
			continue
		}
		if err := writeReleases(c.File, c.desired.staged); err != nil {
			return updateError(c.File, err)
		}
	}
	return nil
}

// hasStage reports whether file may have staged values.
func hasStage(file string) bool { return fileExists(sidecarPath(file, releasesSidecar)) }

// finishUpdate removes the backups of updated files, except those from before a stage.
func finishUpdate(changes []*change) error {
	for _, c := range changes {
		if len(c.desired.staged) == 0 || fileExists(sidecarPath(c.File, preStageSidecar)) ||
			fileExists(sidecarPath(c.File, preStageAbsentSidecar)) {
			continue
		}
		for from, to := range preStageSidecars() {
			if err := renameSidecar(c.File, from, to); err != nil {
				return updateError(c.File, fmt.Errorf("keep the file from before the stage: %w", err))
			}
		}
	}
	return removeBackups(fileNames(changes))
}

// renameSidecar renames a sidecar of file, if it exists.
func renameSidecar(file, from, to string) error {
	if !fileExists(sidecarPath(file, from)) {
		return nil
	}
	return atomicfile.IgnoreDirSync(atomicfile.Rename(sidecarPath(file, from), sidecarPath(file, to)))
}

func writeReleases(file string, names []string) error {
	return replaceFile(sidecarPath(file, releasesSidecar),
		strings.NewReader(strings.Join(names, "\n")),
		func(f *os.File) error { return f.Chmod(0o644) }) // the names are public
}

// readReleases returns the names that writeReleases has stored. They can appear in errors, so it
// follows no link that another user may have created.
func readReleases(file string) ([]string, error) {
	f, err := openEntry(sidecarPath(file, releasesSidecar))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxReleasesRead))
	return strings.Fields(string(text)), err
}

// updateStage records that f now has the staged values of exactly the given releases. If there are
// none, it deletes the backup from before the stage.
func (s *Syncer) updateStage(ctx context.Context, f *managedFile, staged []string) error {
	if len(staged) == 0 {
		f.lastStable = f.lastGood
	}
	if !hasStage(f.File) {
		return nil
	}
	recorded, _ := readReleases(f.File) // an unreadable sidecar is replaced
	if len(staged) > 0 && slices.Equal(recorded, staged) {
		return nil
	}

	err := s.lock(ctx)
	switch {
	case err != nil:
		return err
	case len(staged) > 0:
		err = writeReleases(f.File, staged)
	default:
		err = forgetStage(f.File)
	}
	if err != nil {
		return updateError(f.File, err)
	}
	return nil
}

func forgetStage(file string) error {
	for _, kind := range []string{preStageSidecar, preStageAbsentSidecar, releasesSidecar} {
		if err := removeIfExists(sidecarPath(file, kind)); err != nil {
			return err
		}
	}
	return nil
}

// stageState returns rollout.Back if one of a file's releases has been rolled back,
// rollout.Released if all of them have been promoted, and otherwise rollout.Running.
func (s *Syncer) stageState(ctx context.Context, file string) (rollout.State, error) {
	releases, err := readReleases(file)
	if err != nil {
		return "", err
	}
	state := rollout.Released
	for _, name := range releases {
		switch r, err := rollout.Get(ctx, s.cfg.Tree, name); {
		case errors.Is(err, rollout.ErrNoRollout): // for example, after a restore of the cluster
			return rollout.Back, nil
		case err != nil:
			return "", err
		case r.State == rollout.Back:
			return rollout.Back, nil
		case !r.State.Ended():
			state = rollout.Running
		}
	}
	return state, nil
}

// revertStage follows a failed pass. It restores the files that have values of a release that was
// rolled back, returns them, and leaves their reload pending.
func (s *Syncer) revertStage(ctx context.Context) (restored []string, err error) {
	var rolledBack []*managedFile
	for _, f := range s.files {
		if !hasStage(f.File) {
			continue
		}
		switch state, err := s.stageState(ctx, f.File); {
		case err != nil:
			return nil, updateError(f.File, fmt.Errorf("check for a rollback: %w", err))
		case state == rollout.Back:
			rolledBack = append(rolledBack, f)
		case state == rollout.Released:
			if err := s.updateStage(ctx, f, nil); err != nil {
				return nil, err
			}
		}
	}
	if len(rolledBack) == 0 {
		return nil, nil
	}

	// Turn the stage into an interrupted update, so that the next start completes the restore if
	// this process is killed.
	if err := s.lock(ctx); err != nil {
		return nil, err
	}
	for _, f := range rolledBack {
		for to, from := range preStageSidecars() {
			if err := renameSidecar(f.File, from, to); err != nil {
				return nil, updateError(f.File, err)
			}
		}
		f.lastGood = f.lastStable
		if hasBackup(f.File) { // otherwise the staged values have failed, and are not installed
			restored = append(restored, f.File)
		}
	}
	if len(restored) > 0 {
		if err := s.recoverInterrupted(); err != nil {
			return nil, err
		}
		s.reverted, s.reloaded = true, false
		s.cfg.Logger.Warn("file sync cannot apply the current values after a rollback, and has restored the files from before the stage",
			"files", restored)
	}
	for _, f := range rolledBack {
		err = errors.Join(err, s.updateStage(ctx, f, nil))
	}
	return restored, err
}
