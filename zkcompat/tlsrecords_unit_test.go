package zkcompat

import (
	"slices"
	"testing"
)

func TestRecordWriterFindsFrameEndsAcrossWrites(t *testing.T) {
	stream := []byte("\x00\x00\x00\x03abc\x00\x00\x00\x00\x00\x00\x00\x01d")
	for size := 1; size <= len(stream); size++ {
		var w recordWriter
		var ends []int
		at := 0
		for write := range slices.Chunk(stream, size) {
			for len(write) > 0 {
				n := w.advance(write)
				write, at = write[n:], at+n
				if w.remaining == 0 && w.prefixLen == 0 {
					ends = append(ends, at)
				}
			}
		}
		if want := []int{7, 11, 16}; !slices.Equal(ends, want) {
			t.Errorf("frame ends with writes of %d bytes = %v, want %v", size, ends, want)
		}
	}
}
