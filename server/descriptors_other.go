//go:build !unix

package server

// openFiles is not limited here.
func openFiles() (n uint64, known bool) { return 0, false }
