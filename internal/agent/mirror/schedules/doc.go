// Package schedules contains only tests. They run small chains of caches through thousands of
// random fault schedules on fake time, and check everything that the caches serve against the
// committed history.
package schedules
