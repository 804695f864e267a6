package filesync

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// tempTreePrefix starts the names of a file's shadow trees in the temporary directory.
func tempTreePrefix(file string) string {
	sum := sha256.Sum256([]byte(file))
	return fmt.Sprintf("%s%s-%x-", sidecarInfix, checkSidecar, sum[:8])
}

// buildTempTree builds a shadow tree in the temporary directory, under an unpredictable name.
func (s *Syncer) buildTempTree(files []shadowFile) (*shadowTree, error) {
	dir, err := resolveLinks(s.tempDir) // copyDirAttributes needs the tree's real ancestors
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	if info.Mode()&0o002 != 0 && info.Mode()&fs.ModeSticky == 0 {
		return nil, fmt.Errorf("any user could replace the files in %s, which is world-writable without the sticky bit", dir)
	}
	return buildShadowTree(filepath.Join(dir, tempTreePrefix(files[0].target)+rand.Text()), files)
}

// removeAbandonedTrees removes the shadow trees that a killed process has left. It does so once for
// each file, as soon as no other process is updating that file.
func (s *Syncer) removeAbandonedTrees() {
	for _, f := range s.files {
		if f.swept {
			continue
		}
		err := removeTrees(f.File, s.findTrees(f.File))
		f.swept = !errors.Is(err, errLocked)
		if f.swept && err != nil {
			s.cfg.Logger.Warn("file sync cannot remove the temporary files of an interrupted check: delete them",
				"file", f.File, "err", err)
		}
	}
}

// findTrees returns the roots of a file's shadow trees, beside it and in the temporary directory.
func (s *Syncer) findTrees(file string) (roots []string) {
	if root := sidecarPath(file, checkSidecar); fileExists(root) {
		roots = append(roots, root)
	}
	prefix := tempTreePrefix(file)
	entries, _ := os.ReadDir(s.tempDir) // no tree is built in an unreadable directory
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		info, err := e.Info()
		if err != nil {
			continue
		}
		// Any user can create such a name. A tree's root is the copy of /, so it belongs to root
		// if this process may change owners.
		if uid := ownershipOf(info).uid; uid == os.Geteuid() || uid == 0 {
			roots = append(roots, filepath.Join(s.tempDir, e.Name()))
		}
	}
	return roots
}

// removeTrees removes shadow trees of file, or returns errLocked if they may be in use.
func removeTrees(file string, roots []string) error {
	if len(roots) == 0 {
		return nil
	}
	// After other errors, such as a missing directory, there is no lock to respect.
	if lock, err := tryLock(sidecarPath(file, lockSidecar)); err == nil {
		defer releaseLock(lock)
	} else if errors.Is(err, errLocked) {
		return err
	}

	var err error
	for _, root := range roots {
		err = errors.Join(err, (&shadowTree{root: root}).remove())
	}
	return err
}
