package tree

import "sync/atomic"

// summary copies the parts of the state that every write consults before it is submitted. Reading
// them under Tree.mu would make submissions wait for the goroutine that applies the log.
type summary struct {
	level      atomic.Uint32
	hasRules   atomic.Bool
	footprint  atomic.Int64
	inherits   atomic.Bool  // see content.impliesInheritance
	largestACL atomic.Int64 // see acls.largest
}

// update refreshes the summary. The caller must hold Tree.mu exclusively.
func (s *summary) update(c *content) {
	if n := c.footprint(); n != s.footprint.Load() {
		s.footprint.Store(n)
	}
	if s.level.Load() != uint32(c.level) {
		s.level.Store(uint32(c.level))
	}
	if on := c.impliesInheritance(); on != s.inherits.Load() {
		s.inherits.Store(on)
	}
	if n := int64(c.acls.largest); n != s.largestACL.Load() {
		s.largestACL.Store(n)
	}
	if has := c.ruled.by.Len() > 0; has != s.hasRules.Load() {
		s.hasRules.Store(has)
	}
}
