//go:build !long

package tree

// bugInjector marks the places where the long test campaigns inject bugs (see bugs_long.go). In
// all other builds it has no state, and the compiler removes its calls and the code they guard.
type bugInjector struct{}

func (bugInjector) acceptRepeats() bool          { return false }
func (bugInjector) acceptGaps() bool             { return false }
func (bugInjector) keepEphemerals() bool         { return false }
func (bugInjector) dropSessionEvents() bool      { return false }
func (bugInjector) dropRestoreEvents() bool      { return false }
func (bugInjector) leakIntoSnapshots() bool      { return false }
func (bugInjector) skipSessionChanges() bool     { return false }
func (bugInjector) keepPathFloors() bool         { return false }
func (bugInjector) infect(*Tree)                 {}
func (bugInjector) corruptRestore(_, _ *content) {}
