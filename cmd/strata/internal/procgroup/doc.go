// Package procgroup runs a command in its own process group, and ensures that the group does not
// outlive a deadline or the process that started it.
//
// A process cannot clean up after it has been killed or while it is stopped, so a second process,
// the watchdog, also enforces the deadline. On Windows, a job object takes the place of the
// process group.
package procgroup
