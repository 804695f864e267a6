package filesync

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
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
//   - A pass succeeds without staged values. The sidecars are deleted.
//   - A pass fails, and all the releases have been promoted. The sidecars are deleted.
//   - A pass fails, and one of the releases has been rolled back. The backups are restored.
//
// The names are written before the update, and deleted after the backup, so that no crash leaves a
// staged file or a backup without them.

// preStageSidecars maps the sidecars of an unfinished update to those that outlast it.
func preStageSidecars() map[string]string {
	return map[string]string{backupSidecar: preStageSidecar, absentSidecar: preStageAbsentSidecar}
}

// beginStage records the staged releases for the files that have none yet.
func beginStage(files, staged []string) error {
	for _, file := range files {
		if len(staged) == 0 || fileExists(sidecarPath(file, releasesSidecar)) {
			continue
		}
		if err := writeReleases(file, staged); err != nil {
			return updateError(file, err)
		}
	}
	return nil
}

// finishUpdate removes the backups of updated files, except those from before the given staged
// releases.
func finishUpdate(files, staged []string) error {
	for _, file := range files {
		if len(staged) == 0 || fileExists(sidecarPath(file, preStageSidecar)) ||
			fileExists(sidecarPath(file, preStageAbsentSidecar)) {
			continue
		}
		for from, to := range preStageSidecars() {
			if err := renameSidecar(file, from, to); err != nil {
				return updateError(file, fmt.Errorf("keep the file from before the stage: %w", err))
			}
		}
	}
	return removeBackups(files)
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

// stagedFiles returns the files that may have staged values, and the sorted names of their
// releases.
func (s *Syncer) stagedFiles() (files, releases []string, err error) {
	for _, f := range s.files {
		text, err := os.ReadFile(sidecarPath(f.File, releasesSidecar))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, nil, updateError(f.File, err)
		}
		files, releases = append(files, f.File), append(releases, strings.Fields(string(text))...)
	}
	slices.Sort(releases)
	return files, slices.Compact(releases), nil
}

// updateStage records that the files now have the staged values of exactly the given releases. If
// there are none, it deletes the backups from before the stage.
func (s *Syncer) updateStage(ctx context.Context, staged []string) error {
	files, recorded, err := s.stagedFiles()
	if len(files) == 0 || len(staged) > 0 && slices.Equal(recorded, staged) {
		return err
	}
	if err := s.lock(ctx); err != nil {
		return err
	}
	for _, file := range files {
		if len(staged) > 0 {
			err = writeReleases(file, staged)
		} else {
			err = forgetStage(file)
		}
		if err != nil {
			return updateError(file, err)
		}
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

// revertStage follows a failed pass. If the files have values of a release that was rolled back, it
// restores the files from before the stage, returns them, and leaves their reload pending.
func (s *Syncer) revertStage(ctx context.Context) (restored []string, err error) {
	files, releases, err := s.stagedFiles()
	if len(files) == 0 {
		return nil, err
	}
	rolledBack, active := false, false
	for _, name := range releases {
		switch r, err := rollout.Get(ctx, s.cfg.Tree, name); {
		case errors.Is(err, rollout.ErrNoRollout): // for example, after a restore of the cluster
			rolledBack = true
		case err != nil:
			return nil, fmt.Errorf("check whether the synced files were rolled back: %w", err)
		default:
			rolledBack = rolledBack || r.State == rollout.Back
			active = active || !r.State.Ended()
		}
	}
	if !rolledBack && active {
		return nil, nil
	}
	if !rolledBack {
		return nil, s.updateStage(ctx, nil)
	}

	// Turn the stage into an interrupted update, so that the next start completes the restore if
	// this process is killed.
	if err := s.lock(ctx); err != nil {
		return nil, err
	}
	for _, file := range files {
		for to, from := range preStageSidecars() {
			if err := renameSidecar(file, from, to); err != nil {
				return nil, updateError(file, err)
			}
		}
		if hasBackup(file) { // otherwise the staged values have failed, and are not installed
			restored = append(restored, file)
		}
	}
	if len(restored) == 0 {
		return nil, s.updateStage(ctx, nil)
	}
	if err := s.recoverInterrupted(); err != nil {
		return nil, err
	}
	s.lastGood, s.reverted, s.reloaded = s.lastStable, true, false
	s.cfg.Logger.Warn("file sync cannot apply the current values after a rollback, and has restored the files from before the stage",
		"files", restored, "releases", releases)
	return restored, s.updateStage(ctx, nil)
}
