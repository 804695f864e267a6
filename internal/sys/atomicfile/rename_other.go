//go:build !windows

package atomicfile

import "os"

// RenameWithoutSync is [os.Rename], except on Windows, where it waits for a file that is in use.
func RenameWithoutSync(from, to string) error { return os.Rename(from, to) }
