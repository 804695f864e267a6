//go:build !linux

package filesync

import "os"

// ACLs are copied only on Linux.

func readACL(string) (posixACL, error) { return "", nil }

func writeACL(*os.File, posixACL) error { return nil }
