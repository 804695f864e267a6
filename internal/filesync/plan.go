package filesync

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/internal/document"
)

// errWorldReadable fails the pass, because tightening the mode could lock out a service that runs
// as another user.
var errWorldReadable = errors.New(`the file is world-readable, but its content comes from a znode that an ACL protects: run "chmod o-r" on the file, or set --mode to 0600, or to 0644 to publish the content`)

// managedFile is a file that a Syncer keeps up to date, together with the state that it retains
// between syncs.
type managedFile struct {
	Target

	// The last known attributes of the file and the directories above it, for recreating them.
	attrs    *attributes // nil if unknown
	dirAttrs map[string]attributes

	lastGood   *content // content from the last successful pass, or nil
	lastStable *content // the latest lastGood without staged values, or nil

	// protected is true if the latest rendering of the file has read a protected value. It also
	// applies to lastGood and to backups, whose values may have been public when they were read.
	protected bool

	verified verification
	swept    bool     // abandoned shadow trees have been removed
	lock     *os.File // the locked lockSidecar, or nil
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
	f.rememberDirs()
	c, same := &change{managedFile: f, desired: desired}, false
	switch info, err := os.Stat(f.File); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("the sync target is not a regular file")
	default:
		if err := checkReadable(f.File); err != nil {
			return nil, err
		}
		attrs, err := readAttributes(f.File)
		if err != nil {
			return nil, err
		}
		c.from, f.attrs = &attrs, &attrs
		if same, err = f.matches(ctx, s.cfg.Tree.Tier(), info, desired); err != nil {
			return nil, err
		}
	}
	c.to = s.desiredAttributes(f)
	if (desired.protected || f.protected) && s.cfg.Mode == 0 {
		if c.from == nil && (f.attrs == nil || c.to.isWorldReadable()) {
			c.to = c.to.withMode(0o600)
		} else if c.to.isWorldReadable() {
			return nil, errWorldReadable
		}
	}
	if same && *c.from == c.to {
		return nil, nil
	}
	return c, nil
}

func checkReadable(file string) error {
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("cannot compare or back up the existing file: %w: let this user read it, or delete it", err)
	} else if err != nil {
		return err
	}
	return f.Close()
}

// desiredAttributes returns the file's last known attributes, or those of a new file, as modified
// by Config.Mode and Config.Owner.
func (s *Syncer) desiredAttributes(f *managedFile) attributes {
	attrs := attributes{ownership: ownership{-1, -1}, mode: 0o644, inheritACL: true}
	if f.attrs != nil {
		attrs = *f.attrs
	}
	if s.cfg.Mode != 0 {
		attrs = attrs.withMode(s.cfg.Mode)
	}
	if s.owner.uid >= 0 {
		attrs.uid = s.owner.uid
	}
	if s.owner.gid >= 0 {
		attrs.gid = s.owner.gid
	}
	return attrs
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
			if d := document.Diff(name, c.File, old, c.desired.data); d != "" {
				return d
			}
		}
	}
	return fmt.Sprintf("%s: %d bytes, mode %v, instead of %d bytes\n", c.File, c.desired.size(),
		c.to.mode, size)
}
