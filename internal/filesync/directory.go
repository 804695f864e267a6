package filesync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// ancestors returns the directories above a file, starting with the root.
func ancestors(file string) []string {
	dir := filepath.Dir(file)
	if dir == file {
		return nil
	}
	return append(ancestors(dir), dir)
}

// rememberDirs records the attributes of the directories above the file, for ensureDir.
func (f *managedFile) rememberDirs() {
	for _, dir := range ancestors(f.File) {
		if attrs, err := readAttributes(dir + "/."); err == nil { // fails for anything but a directory
			f.dirAttrs[dir] = attrs
		}
	}
}

// ensureDir creates the missing directories above the file, with their last known attributes.
func (f *managedFile) ensureDir() error {
	for _, dir := range ancestors(f.File) {
		if fileExists(dir) {
			continue
		}
		var err error
		if attrs, known := f.dirAttrs[dir]; known {
			err = recreateDir(dir, attrs)
		} else {
			err = os.Mkdir(dir, 0o755)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) { // another Syncer may need it too
			return fmt.Errorf("create directory %s: %w", dir, err)
		}
	}
	return nil
}

func recreateDir(dir string, attrs attributes) error {
	parent, err := os.OpenRoot(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer parent.Close()
	d, err := createPrivateDir(parent, filepath.Base(dir))
	if err != nil {
		return err
	}
	defer d.Close()
	return attrs.applyOrRestrict(d)
}

// createPrivateDir creates and opens a directory that only this user can access. Because of root,
// a user who replaces it with a link cannot have an outside directory's attributes changed.
func createPrivateDir(root *os.Root, name string) (*os.File, error) {
	if err := root.Mkdir(name, 0o700); err != nil {
		return nil, err
	}
	return root.Open(name + "/.") // fails for anything but a directory
}
