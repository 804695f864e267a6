package batch

import "testing"

func TestBufferEnforcesLimitsAndFlushesInOrder(t *testing.T) {
	var b Buffer[int]
	for _, test := range []struct{ bytes, want int }{
		{0, maxRecords}, {maxBytes / 2, 2}, {maxBytes, 1}, {1, maxRecords},
	} {
		added := 1
		for !b.Add(added, test.bytes) {
			added++
		}
		flushed := 0
		b.Flush(func(n *int) {
			if flushed++; *n != flushed {
				t.Errorf("record %d was flushed at position %d", *n, flushed)
			}
		})
		if added != test.want || flushed != test.want {
			t.Errorf("records of %d bytes: added %d and flushed %d, want %d",
				test.bytes, added, flushed, test.want)
		}
	}
}
