//go:build long

package tree

// Flaw is a known bug that a test injects to verify that its checkers detect it.
type Flaw uint8

// The zero Flaw injects no bug.
const (
	FlawRepeat        Flaw = iota + 1 // a retransmitted transaction is applied again
	FlawGap                           // a transaction is applied although earlier ones are missing
	FlawOrphan                        // ephemeral znodes outlive their session
	FlawForgetZxid                    // Restore keeps the previous zxid
	FlawRestoreEvent                  // Restore fires no watches
	FlawSessionEvent                  // closing a session fires no watches
	FlawLeakySnapshot                 // a snapshot includes changes made after it was started
	FlawForgetPast                    // Restore discards the version history
)

// Plant injects f into the tree. It must be called before the first Apply.
func (t *Tree) Plant(f Flaw) {
	t.changes.bugs = bugInjector{f}
	t.changes.bugs.injectTables(&t.content)
}

// bugInjector activates one Flaw. Production builds use the empty type in bugs.go instead.
type bugInjector struct{ flaw Flaw }

func (b bugInjector) acceptRepeats() bool     { return b.flaw == FlawRepeat }
func (b bugInjector) acceptGaps() bool        { return b.flaw == FlawGap }
func (b bugInjector) keepEphemerals() bool    { return b.flaw == FlawOrphan }
func (b bugInjector) dropSessionEvents() bool { return b.flaw == FlawSessionEvent }
func (b bugInjector) dropRestoreEvents() bool { return b.flaw == FlawRestoreEvent }
func (b bugInjector) leakIntoSnapshots() bool { return b.flaw == FlawLeakySnapshot }

// corruptRestore modifies the restored content before it replaces the current content.
func (b bugInjector) corruptRestore(current, restored *content) {
	b.injectTables(restored)
	if b.flaw == FlawForgetZxid {
		restored.zxid = current.zxid
	}
	if h := restored.pasts.history; h != nil && b.flaw == FlawForgetPast {
		restored.pasts = newPasts()
		restored.pasts.setRules(h)
	}
}

func (b bugInjector) injectTables(c *content) {
	c.znodes.packed.bugs, c.znodes.bodies.bugs = b, b
	c.sessions.live.bugs, c.pasts.all.bugs = b, b
}
