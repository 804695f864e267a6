package filesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
)

// maxPIDFileRead is the number of bytes that are read from a PID file.
const maxPIDFileRead = 4 << 10

// reload makes the service load the changed files and any files whose reload is pending. Canceling
// ctx kills the reload command, so callers derive it with withGrace.
func (s *Syncer) reload(ctx context.Context, changed []string) (err error) {
	var files []string
	for _, f := range s.files {
		if slices.Contains(changed, f.File) || s.locked && fileExists(sidecarPath(f.File, reloadSidecar)) {
			files = append(files, f.File)
		}
	}
	s.reloaded = true
	if s.cfg.Exec != "" && len(files) > 0 {
		err := s.runHook(ctx, s.cfg.Exec, s.cfg.Output, "STRATA_FILES="+strings.Join(files, "\n"))
		if err != nil {
			return fmt.Errorf("reload failed: %w", err)
		}
	}
	if s.cfg.Signal != "" && (len(files) > 0 || s.unsignaled != nil) {
		if err := s.sendSignal(); err != nil {
			return fmt.Errorf("send signal %s: %w", s.cfg.Signal, err)
		}
	}
	for _, file := range files {
		err = errors.Join(err, removeIfExists(sidecarPath(file, reloadSidecar)))
	}
	return err
}

// pidState identifies a version of a PID file. It is zero if the file is missing or empty.
type pidState struct {
	pid   int
	mtime int64
}

// readPIDFile parses the first line of a PID file. PostgreSQL, for example, adds further lines.
func readPIDFile(file string) (pidState, error) {
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return pidState{}, nil
	} else if err != nil {
		return pidState{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return pidState{}, err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxPIDFileRead))
	if err != nil {
		return pidState{}, err
	}
	text = bytes.TrimSpace(text)
	if len(text) == 0 && info.Mode().IsRegular() { // "nginx -t" creates an empty PID file
		return pidState{}, nil
	}
	line, _, _ := bytes.Cut(text, []byte("\n"))
	pid, err := strconv.ParseInt(string(bytes.TrimSpace(line)), 10, 32)
	if err != nil || pid <= 0 {
		return pidState{}, fmt.Errorf("invalid PID in the file %s given by --pid-file: its first line must be a process ID", file)
	}
	return pidState{int(pid), info.ModTime().UnixNano()}, nil
}

// sendSignal sends the reload signal to the service. If the service is not running, that is not an
// error, but the signal is sent later: a service that is starting may already have read the
// previous files.
func (s *Syncer) sendSignal() error {
	state, err := readPIDFile(s.cfg.PIDFile)
	if err != nil {
		return err
	}
	if s.unsignaled != nil && *s.unsignaled == state {
		return nil // an unrelated process may have reused a stale PID by now
	}
	if state.pid != 0 && processAlive(state.pid) {
		err := signalProcess(state.pid, s.cfg.Signal)
		if err == nil {
			s.unsignaled, s.servicePID = nil, state.pid
		}
		if !errors.Is(err, os.ErrProcessDone) {
			return err
		}
	}
	s.unsignaled, s.servicePID = &state, 0
	s.cfg.Logger.Warn("the synced files were installed, but no process is running to receive the reload signal",
		"pid_file", s.cfg.PIDFile)
	return nil
}

// findService reports whether the PID of the service that reads the synced files is known. It reads
// the PID file if no reload signal has been sent yet, as when the files were already up to date.
func (s *Syncer) findService() bool {
	if s.servicePID == 0 && s.unsignaled == nil {
		state, err := readPIDFile(s.cfg.PIDFile)
		if err == nil && state.pid != 0 && processAlive(state.pid) {
			s.servicePID = state.pid
		}
	}
	return s.servicePID != 0
}

func (s *Syncer) serviceExited() bool { return s.servicePID != 0 && !processAlive(s.servicePID) }

func signalProcess(pid int, name string) error {
	sig, err := parseSignal(name)
	if err != nil {
		return err
	}
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return errors.Join(p.Signal(sig), p.Release())
}
