package zkcompat

import (
	"testing"
	"unsafe"
)

// The documented memory use of an idle connection assumes that conn fits the allocator's 576-byte
// size class. The next class is 640 bytes.
func TestConnStructFitsSizeClass(t *testing.T) {
	if n := unsafe.Sizeof(conn{}); n > 576 {
		t.Errorf("Sizeof(conn) = %d, want at most 576", n)
	}
}
