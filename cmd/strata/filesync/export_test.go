package filesync

import "time"

// SetShutdownGrace replaces shutdownGrace.
func (s *Syncer) SetShutdownGrace(d time.Duration) { s.grace = d }

// SetTempDir replaces os.TempDir.
func (s *Syncer) SetTempDir(dir string) { s.tempDir = dir }
