package filesync

import "time"

// SetShutdownGrace replaces shutdownGrace.
func (s *Syncer) SetShutdownGrace(d time.Duration) { s.grace = d }
