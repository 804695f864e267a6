//go:build !unix

package server

// openFiles reports that the limit is unknown on this platform.
func openFiles() (n uint64, known bool) { return assumedFiles, false }
