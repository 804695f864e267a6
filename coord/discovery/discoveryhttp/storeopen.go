package discoveryhttp

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/tiers"
)

// This file reads the directory of a store. Only the store's writer calls its functions.

// open locks the storage directory and returns the registrations in it, including expired ones. It
// queues the removal of unusable files. If it fails, it can be called again.
func (s *store) open() ([]*record, error) {
	entries, err := s.acquire()
	if err != nil {
		return nil, err
	}
	var records []*record
	var sessions []tiers.SessionID
	files := make(map[string]*request) // nil for an unusable file
	for _, e := range entries {
		path := filepath.Join(s.Dir, e.Name())
		var err error
		switch {
		case e.Name() == sessionsName: // if it is unreadable, the next session overwrites it
			sessions, err = loadSessions(path)
		case strings.HasSuffix(e.Name(), recordSuffix):
			var r *record
			files[path] = nil
			if r, err = s.loadRecord(path); err == nil {
				records, files[path] = append(records, r), r.Request
			}
		case strings.Contains(e.Name(), recordSuffix), strings.HasPrefix(e.Name(), sessionsName+"."):
			files[path] = nil // a temporary file of an interrupted write
		}
		if err != nil {
			s.Logger.Warn("discarding unreadable HTTP registration file", "file", path, "err", err)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.files, s.isOpen = files, true
	s.sessions = append(sessions, s.sessions...)
	for path, stored := range files {
		if stored == nil && !s.isQueued(path) {
			s.removals[path] = &fileChange{path: path}
		}
	}
	return records, nil
}

// acquire locks and lists the storage directory. It rejects a read-only directory, which may still
// hold registrations that their clients have deleted.
func (s *store) acquire() ([]fs.DirEntry, error) {
	mkdir := os.MkdirAll
	if s.attempted {
		mkdir = os.Mkdir // a retry must not recreate a data directory that has been deleted
	}
	s.attempted = true
	if err := mkdir(s.Dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	switch locked, err := s.lock.TryLock(); {
	case err != nil:
		return nil, err
	case !locked:
		return nil, errors.New("the HTTP registration directory is in use by another process")
	}
	probe, err := os.CreateTemp(s.Dir, ".probe"+recordSuffix+"-*")
	if err == nil {
		err = errors.Join(probe.Close(), os.Remove(probe.Name()))
	}
	if err != nil && !freespace.IsFull(err) { // a full disk still allows deletions
		return nil, err
	}
	return os.ReadDir(s.Dir)
}

// loadSessions reads the session IDs of previous processes.
func loadSessions(path string) ([]tiers.SessionID, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	var previous []tiers.SessionID
	if err := decodeLine(data, &previous); err != nil {
		return nil, err
	}
	return previous, nil
}

func (s *store) loadRecord(path string) (*record, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	r, err := decodeRecord(data, s.now())
	if err == nil && s.path(r.key()) != path {
		err = errors.New("the name of the saved registration file does not match the instance in it")
	}
	return r, err
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxFileSize))
}
