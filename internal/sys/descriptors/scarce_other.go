//go:build !unix

// Package descriptors reports whether the process is running out of file descriptors.
package descriptors

// Scarce returns false, because this platform has no such limit.
func Scarce() bool { return false }
