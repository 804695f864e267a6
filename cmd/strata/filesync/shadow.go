package filesync

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// shadowTree is a directory that shows the file system as it will be after an update, so that a
// check resolves relative includes to the new files. It contains copies of the candidates under
// their final paths. All other entries of their ancestor directories are links to the originals.
type shadowTree string

func (t shadowTree) path(file string) string { return filepath.Join(string(t), file) }

func (t shadowTree) remove() error { return os.RemoveAll(string(t)) }

// build creates the temporary directory tree in which the check command sees the new files. The
// main configuration file is copied rather than linked even if it is unchanged, because the command
// may resolve links before it looks for included files.
func (t shadowTree) build(changes []*change, main string) error {
	if err := t.remove(); err != nil {
		return err
	}
	sources := map[string]string{main: main}
	for _, c := range changes {
		sources[c.File] = c.candidate.name()
	}
	dirs := make(map[string]bool)
	for file, source := range sources {
		if err := t.createDir(filepath.Dir(file), dirs); err != nil {
			return err
		}
		if err := copyFile(t.path(file), source); err != nil {
			return err
		}
	}
	// Create the symbolic links last, so that no file is written through one into the real tree.
	for dir := range dirs {
		if err := t.linkEntries(dir); err != nil {
			return err
		}
	}
	return nil
}

// createDir recreates dir and its ancestors in the temporary tree for the check command. Other
// users can enter a recreated directory only if they can enter the original.
func (t shadowTree) createDir(dir string, created map[string]bool) error {
	if created[dir] {
		return nil
	}
	created[dir] = true
	if err := t.createDir(filepath.Dir(dir), created); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	public := info.Mode() & 0o005
	return os.Mkdir(t.path(dir), 0o700|public<<3|public)
}

func (t shadowTree) linkEntries(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrPermission) { // an ancestor need not be listable
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") && strings.Contains(e.Name(), sidecarInfix) {
			continue
		}
		file := filepath.Join(dir, e.Name())
		if err := os.Symlink(file, t.path(file)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// replace sets the content of a file's copy in the shadow directory.
func (t shadowTree) replace(file, text string, attrs attributes) error {
	p, err := newPendingFile(t.path(file), attrs, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
	if err != nil {
		return err
	}
	defer p.discard()
	return p.install()
}
