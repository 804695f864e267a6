package strong

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// spool is between a backup and its reader. Once a snapshot is due, the rest of the backup goes to
// a file, at the pace of the disk, and from there to the reader, at the reader's own. The reserve
// of the disk is not for that: without room the reader gets the rest directly, or not at all.
type spool struct {
	s *snapshotter
	w io.Writer
	f *os.File // nil: nothing was kept
}

func (s *spool) Write(b []byte) (int, error) {
	if s.f == nil && s.s.backup.wanted.Load() && s.s.cfg.Dir != "" &&
		s.s.space.lowSpaceWarning() == "" {
		f, err := os.CreateTemp(s.s.cfg.Dir, "backup-*.spool")
		if err != nil {
			return 0, fmt.Errorf("keep the rest of a backup in a file: %w", err)
		}
		s.f = f
		// It lives on until it is closed; elsewhere than on Unix, end removes it.
		_ = os.Remove(f.Name())
	}
	if s.f == nil {
		return s.w.Write(b)
	}
	if why := s.s.space.lowSpaceWarning(); why != "" {
		return 0, fmt.Errorf(
			"the reader is too slow, and there is no room to keep the rest of a backup for it: %s",
			why,
		)
	}
	return s.f.Write(b)
}

// flush gives the reader what was kept.
func (s *spool) flush(ctx context.Context) error {
	if s.f == nil {
		return nil
	}
	if _, err := s.f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(writerFunc(func(b []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return s.w.Write(b)
	}), s.f)
	return err
}

// end removes the file.
func (s *spool) end() error {
	if s.f == nil {
		return nil
	}
	err := os.Remove(s.f.Name())
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	return errors.Join(s.f.Close(), err)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
