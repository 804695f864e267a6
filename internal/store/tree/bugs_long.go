//go:build long

package tree

import "sync/atomic"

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
	FlawUnloggedEnd                   // the change logs omit the end of a session
	FlawPathFloor                     // an eviction from a change log does not raise the floors of watched paths
	FlawSwappedStates                 // Restore exchanges the old and the new states in the change logs
)

// Plant injects f into the tree. It must be called before the first Apply.
func (t *Tree) Plant(f Flaw) {
	t.changes.bugs = bugInjector{f}
	t.changes.bugs.injectTables(&t.content)
}

// flawOfNewTrees is the argument of PlantInNewTrees.
var flawOfNewTrees atomic.Uint32

// PlantInNewTrees injects f into every tree that the process creates until the next call. It is for
// tests of whole members, which do not expose their trees. Such tests must not run in parallel.
func PlantInNewTrees(f Flaw) { flawOfNewTrees.Store(uint32(f)) }

// bugInjector activates one Flaw. Production builds use the empty type in bugs.go instead.
type bugInjector struct{ flaw Flaw }

func (b bugInjector) acceptRepeats() bool     { return b.flaw == FlawRepeat }
func (b bugInjector) acceptGaps() bool        { return b.flaw == FlawGap }
func (b bugInjector) keepEphemerals() bool    { return b.flaw == FlawOrphan }
func (b bugInjector) dropSessionEvents() bool { return b.flaw == FlawSessionEvent }
func (b bugInjector) dropRestoreEvents() bool { return b.flaw == FlawRestoreEvent }
func (b bugInjector) leakIntoSnapshots() bool { return b.flaw == FlawLeakySnapshot }

func (b bugInjector) skipSessionChanges() bool { return b.flaw == FlawUnloggedEnd }
func (b bugInjector) keepPathFloors() bool     { return b.flaw == FlawPathFloor }

func (bugInjector) infect(t *Tree) { t.Plant(Flaw(flawOfNewTrees.Load())) }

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
	if b.flaw == FlawSwappedStates {
		for _, l := range restored.logs.all {
			for c := range l.queue.after(l.floor) {
				c.old, c.now = c.now, c.old
			}
		}
	}
}

func (b bugInjector) injectTables(c *content) {
	c.znodes.packed.bugs, c.znodes.bodies.bugs = b, b
	c.sessions.live.bugs, c.pasts.all.bugs = b, b
}
