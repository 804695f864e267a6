package tree

import "sync/atomic"

// summary copies the parts of the state that every write consults before it is submitted. Reading
// them under Tree.mu would make submissions wait for the goroutine that applies the log.
type summary struct {
	level     atomic.Uint32
	hasRules  atomic.Bool
	footprint atomic.Int64
}

// update refreshes the summary. The caller must hold Tree.mu exclusively.
func (s *summary) update(c *content) {
	if n := c.footprint(); n != s.footprint.Load() {
		s.footprint.Store(n)
	}
	if s.level.Load() != uint32(c.level) {
		s.level.Store(uint32(c.level))
	}
	if has := c.ruled.by.Len() > 0; has != s.hasRules.Load() {
		s.hasRules.Store(has)
	}
}
