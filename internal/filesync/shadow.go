package filesync

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// shadowTree is a directory that shows the file system as it will be after an update, so that a
// check sees the new files under their own names, and resolves relative includes to them. It
// contains copies of the candidates under their final paths. It also has copies of derived files,
// which are named FILE.*, because a check such as postmap overwrites FILE.db. All other entries of
// the ancestor directories are links to the originals.
//
// The copies and directories have the attributes of their originals, so that a check can run as the
// service's user, and no other user gains access.
type shadowTree struct {
	root    string
	files   []shadowFile // the files to check, starting with the main file
	partial bool         // a directory could not be listed, so links are missing
}

// shadowFile is a file that a shadow tree shows at the path target, with the content of source.
type shadowFile struct{ target, source string }

// buildShadowTree creates a tree at root, replacing any previous one. The caller must discard it.
func buildShadowTree(root string, files []shadowFile) (*shadowTree, error) {
	t := &shadowTree{root: root, files: files}
	if err := t.build(); err != nil {
		t.discard()
		return nil, err
	}
	return t, nil
}

func (t *shadowTree) path(file string) string { return filepath.Join(t.root, file) }

// relativePath returns the path of a file's copy from the directory that contains the tree.
func (t *shadowTree) relativePath(file string) string {
	return filepath.Join(filepath.Base(t.root), file)
}

func (t *shadowTree) remove() error {
	if err := os.RemoveAll(t.root); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	// A process that may change owners, but not override permissions, must first take back the
	// directories that it has given away.
	parent, err := os.OpenRoot(filepath.Dir(t.root))
	if err != nil {
		return err
	}
	defer parent.Close()
	reclaim := func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			_ = parent.Lchown(name, os.Geteuid(), -1) // RemoveAll reports any consequence
		}
		return err
	}
	return errors.Join(fs.WalkDir(parent.FS(), filepath.Base(t.root), reclaim), os.RemoveAll(t.root))
}

// discard removes the tree if possible. The next start reports any leftovers.
func (t *shadowTree) discard() { _ = t.remove() }

func (t *shadowTree) build() error {
	if err := t.remove(); err != nil {
		return err
	}
	var dirs []string
	holdsCopy := make(map[string]bool)
	for _, f := range t.files {
		dirs = append(dirs, ancestors(f.target)...)
		holdsCopy[filepath.Dir(f.target)] = true
	}
	slices.Sort(dirs) // parents precede their children
	dirs = slices.Compact(dirs)

	parent, err := os.OpenRoot(filepath.Dir(t.root))
	if err != nil {
		return err
	}
	defer parent.Close()
	opened := make(map[string]*os.File)
	for _, dir := range dirs {
		if opened[dir], err = createPrivateDir(parent, t.relativePath(dir)); err != nil {
			return err
		}
		defer opened[dir].Close()
	}
	for _, f := range t.files {
		if err := t.copy(f.target, f.source); err != nil {
			return err
		}
	}
	// Create the symbolic links after the files, so that no file is written through one into the
	// real tree. Open the root to other users last, so that they cannot interfere.
	for _, dir := range slices.Backward(dirs) {
		if err := t.addEntries(dir); err != nil {
			return err
		}
		if err := t.copyDirAttributes(opened[dir], dir, holdsCopy[dir]); err != nil {
			return err
		}
	}
	return nil
}

// copyDirAttributes gives d, the copy of dir, the attributes of the original. Other users can write
// to it only if it holds a file's copy, beside which a check may create its own files.
func (t *shadowTree) copyDirAttributes(d *os.File, dir string, holdsCopy bool) error {
	attrs, err := readAttributes(dir)
	if err != nil {
		return err
	}
	mode := attrs.mode | 0o700
	if !holdsCopy {
		mode &^= 0o022
	}
	// Every path into the tree leads through the real directories above it. Their copies need not
	// stop anyone, and must not stop a user whose group or ownership could not be copied.
	var enter fs.FileMode
	if slices.Contains(ancestors(t.root), dir) {
		enter = 0o011
	}
	attrs = attrs.withMode(mode | enter&0o001)
	fallback := attrs.restricted()
	fallback.mode |= enter
	return attrs.applyOr(d, fallback)
}

// addEntries adds the entries of dir that the tree does not have yet.
func (t *shadowTree) addEntries(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrPermission) { // an ancestor need not be listable
		t.partial = true
	} else if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") && strings.Contains(e.Name(), sidecarInfix) {
			continue
		}
		file := filepath.Join(dir, e.Name())
		add := t.link
		if e.Type().IsRegular() && t.isDerived(file) {
			add = t.copyDerived
		}
		if err := add(file); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

func (t *shadowTree) link(file string) error { return os.Symlink(file, t.path(file)) }

// isDerived reports whether file is named FILE.* after a checked file in the same directory.
func (t *shadowTree) isDerived(file string) bool {
	return slices.ContainsFunc(t.files, func(f shadowFile) bool {
		return strings.HasPrefix(file, f.target+".") && filepath.Dir(file) == filepath.Dir(f.target)
	})
}

// copyDerived copies a derived file, or links it if this user cannot read it. The copy keeps the
// modification time, by which a check may decide to rebuild it.
func (t *shadowTree) copyDerived(file string) error {
	src, err := openEntry(file)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		return t.link(file)
	} else if err != nil {
		return err
	}
	defer src.Close()
	info, err := src.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() { // it was replaced after the directory was listed
		return t.link(file)
	}
	attrs, err := attributesOf(file, info)
	if err != nil {
		return err
	}

	dst, err := os.OpenFile(t.path(file), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, os.Chtimes(dst.Name(), time.Time{}, info.ModTime()),
		attrs.applyOrRestrict(dst), dst.Close())
}

// copy makes the copy of file equal to source.
func (t *shadowTree) copy(file, source string) error {
	attrs, err := readAttributes(source)
	if err != nil {
		return err
	}
	return copyFile(t.path(file), source, attrs.applyOrRestrict)
}

// replace sets the content of a file's copy, and keeps its attributes.
func (t *shadowTree) replace(file, text string) error {
	attrs, err := readAttributes(t.path(file))
	if err != nil {
		return err
	}
	return replaceFile(t.path(file), strings.NewReader(text), attrs.applyOrRestrict)
}
