package tree

import "sync/atomic"

// summary copies the parts of the state that every write consults before it is submitted. Reading
// them under Tree.mu would make submissions wait for the goroutine that applies the log.
type summary struct {
	level    atomic.Uint32
	hasRules atomic.Bool
}

// update refreshes the lock-free copies of the feature level and of whether validation rules exist.
// The caller must hold Tree.mu exclusively.
func (s *summary) update(c *content) {
	if s.level.Load() != uint32(c.level) {
		s.level.Store(uint32(c.level))
	}
	if has := c.ruled.by.Len() > 0; has != s.hasRules.Load() {
		s.hasRules.Store(has)
	}
}
