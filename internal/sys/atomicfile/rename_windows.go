package atomicfile

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// maxRenamePause is the last pause between attempts, in milliseconds. The pauses double, so they
// total about a second.
const maxRenamePause = 512

// RenameWithoutSync is like [os.Rename], but retries briefly. Windows refuses a rename while either
// file is open, and readers, virus scanners and indexers open files at any time.
func RenameWithoutSync(from, to string) error {
	for pause := uint32(1); ; pause *= 2 {
		err := os.Rename(from, to)
		inUse := errors.Is(err, windows.ERROR_ACCESS_DENIED) ||
			errors.Is(err, windows.ERROR_SHARING_VIOLATION)
		if !inUse || pause > maxRenamePause {
			return err
		}
		// Unlike time.Sleep, this takes real time under testing/synctest too.
		windows.SleepEx(pause, false)
	}
}
