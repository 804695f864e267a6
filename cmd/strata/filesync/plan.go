package filesync

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	udiff "github.com/aymanbagabas/go-udiff"
)

// attributes are the permissions and owner of a file. Mode 0 and ID -1 mean unspecified.
type attributes struct {
	mode     fs.FileMode
	uid, gid int
}

// inherit replaces an unspecified mode, owner or group with the one from the given attributes.
func (a *attributes) inherit(from attributes) {
	if a.mode == 0 {
		a.mode = from.mode
	}
	if a.uid < 0 {
		a.uid = from.uid
	}
	if a.gid < 0 {
		a.gid = from.gid
	}
}

// managedFile is a file that a Syncer keeps up to date, together with the state that it retains
// between syncs.
type managedFile struct {
	Target

	// The last known attributes of the file and its directory, for recreating them; nil if unknown.
	attrs, dirAttrs *attributes
	verified        verification
	warned          bool     // the warning about a world-readable file has been logged
	lock            *os.File // the locked lockSidecar, or nil
}

// change is a difference between a file and its desired state.
type change struct {
	*managedFile

	from      *attributes // nil if the file is missing
	to        attributes
	desired   content
	candidate *pendingFile
}

func fileNames(changes []*change) (names []string) {
	for _, c := range changes {
		names = append(names, c.File)
	}
	return names
}

// resolveLinks returns the absolute path that file refers to, which need not exist. Links are
// resolved only at startup, so that a link created later cannot redirect the file's content.
func resolveLinks(file string) (string, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	resolved, err := filepath.EvalSymlinks(file)
	if !errors.Is(err, fs.ErrNotExist) || filepath.Dir(file) == file {
		return resolved, err
	}
	dir, err := resolveLinks(filepath.Dir(file))
	return filepath.Join(dir, filepath.Base(file)), err
}

// plan returns the changes that would give each file its desired content. It writes nothing.
func (s *Syncer) plan(ctx context.Context, desired []content) (changes []*change, err error) {
	for i, f := range s.files {
		c, err := s.planFile(ctx, f, desired[i])
		if err != nil {
			return nil, updateError(f.File, err)
		}
		if c != nil {
			changes = append(changes, c)
		}
	}
	return changes, nil
}

// planFile returns the change that f needs, or nil if f is up to date.
func (s *Syncer) planFile(ctx context.Context, f *managedFile, desired content) (*change, error) {
	if info, err := os.Stat(filepath.Dir(f.File)); err == nil && info.IsDir() {
		f.dirAttrs = new(attributesOf(info))
	}
	c, same := &change{managedFile: f, to: s.attrs, desired: desired}, false
	switch info, err := os.Stat(f.File); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("the sync target is not a regular file")
	default:
		c.from = new(attributesOf(info))
		f.attrs = c.from
		if same, err = f.matches(ctx, s.cfg.Tree.Tier(), info, desired); err != nil {
			return nil, err
		}
	}
	if f.attrs != nil {
		c.to.inherit(*f.attrs)
	}
	switch {
	case c.to.mode == 0 && desired.protected:
		c.to.mode = 0o600
	case c.to.mode == 0:
		c.to.mode = 0o644
	case desired.protected && s.cfg.Mode == 0 && c.to.mode&0o004 != 0 && !f.warned:
		// Keep the existing mode, because tightening it could lock out a service that runs as
		// another user.
		f.warned = true
		s.cfg.Logger.Warn("the file is world-readable, but its znode is protected by an ACL: chmod the file or set --mode",
			"file", f.File)
	}
	if same && *c.from == c.to {
		return nil, nil
	}
	return c, nil
}

func updateError(file string, err error) error { return fmt.Errorf("sync %s: %w", file, err) }

// diff returns a unified diff, or a summary for binary, large and attribute-only changes.
func (c *change) diff() string {
	name, size := os.DevNull, int64(0)
	if info, err := os.Stat(c.File); err == nil {
		name, size = c.File, info.Size()
	}
	if c.desired.largePath == "" && size <= maxRenderedSize {
		old, err := os.ReadFile(name)
		if err == nil && !slices.Contains(old, 0) && !slices.Contains(c.desired.data, 0) {
			if d := udiff.Unified(name, c.File, string(old), string(c.desired.data)); d != "" {
				return d
			}
		}
	}
	return fmt.Sprintf("%s: %d bytes, mode %v, instead of %d bytes\n", c.File, c.desired.size(),
		c.to.mode, size)
}
