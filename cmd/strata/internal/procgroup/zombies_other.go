//go:build unix && !linux

package procgroup

// onlyZombies returns false, so a group counts as running until init has reaped its processes.
func onlyZombies(int) bool { return false }
