package server

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/gofrs/flock"

	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/internal/sys/fileowner"
)

// tokenTempPrefix starts the name of a tokenTempDir.
const tokenTempPrefix = "strata-token-"

// tokenTempDir is a private temporary directory for the local admin token. Its name is random, so
// that no other user can create it first. The zero value has no directory yet.
//
// A process that is killed cannot delete its directory. Each process therefore locks its own before
// it writes a token there, and deletes those of its user that have a token but no lock. A crash loop
// thus leaves only one directory. Windows cannot lock directories, so none is deleted there.
type tokenTempDir struct {
	lock *flock.Flock // of the directory itself
	info fs.FileInfo
}

// ensure returns the directory. It creates a new one if the previous one was deleted, because
// another user may have taken its name since.
func (d *tokenTempDir) ensure() (dir string, err error) {
	if d.exists() {
		return d.lock.Path(), nil
	}
	d.remove()
	removeAbandonedTokens()

	if dir, err = os.MkdirTemp("", tokenTempPrefix); err != nil {
		return "", err
	}
	if d.info, err = os.Lstat(dir); err != nil {
		return "", err
	}
	d.lock = dirLock(dir)
	_, _ = d.lock.TryLock() // where this fails, other processes cannot lock the directory either
	return dir, nil
}

func (d *tokenTempDir) exists() bool {
	if d.lock == nil {
		return false
	}
	info, err := os.Lstat(d.lock.Path())
	return err == nil && os.SameFile(info, d.info)
}

// remove deletes the directory if it is empty, and releases it.
func (d *tokenTempDir) remove() {
	if d.exists() {
		_ = os.Remove(d.lock.Path())
	}
	if d.lock != nil {
		_ = d.lock.Unlock()
	}
	d.lock = nil
}

func dirLock(dir string) *flock.Flock { return flock.New(dir, flock.SetFlag(os.O_RDONLY)) }

// removeAbandonedTokens deletes the tokens and directories of this user's processes that have
// exited. It follows no link, and deletes no other file. It ignores errors, because the next start
// retries.
func removeAbandonedTokens() {
	entries, _ := os.ReadDir(os.TempDir())
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), tokenTempPrefix) {
			continue
		}
		// The sticky bit of a shared directory keeps other users from replacing this user's entry.
		if info, err := e.Info(); err != nil || !info.IsDir() || !fileowner.IsOwn(info) {
			continue
		}
		dir := filepath.Join(os.TempDir(), e.Name())
		files, _ := os.ReadDir(dir)
		if len(files) != 1 || !localtoken.IsFile(files[0].Name()) {
			continue
		}
		lock := dirLock(dir)
		if locked, _ := lock.TryLock(); locked {
			_ = os.Remove(filepath.Join(dir, files[0].Name()))
			_ = os.Remove(dir)
			_ = lock.Unlock()
		}
	}
}
