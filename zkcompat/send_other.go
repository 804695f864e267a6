//go:build !unix

package zkcompat

// once implements sender.write. This platform has no non-blocking writes, so once writes nothing,
// and a goroutine sends the data with blocking writes.
func (q *sender) once(uintptr) bool { return true }

// nonblockingReads reports whether readNow works on this platform.
const nonblockingReads = false

func readNow(uintptr, []byte) (int, error) { return 0, errAgain }
