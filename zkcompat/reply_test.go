package zkcompat

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

func BenchmarkAppendReply(b *testing.B) {
	s := &slot{op: jute.OpGetData, xid: 1,
		receipt: receipt{View: view{Data: make([]byte, 100)}}}
	buf := make([]byte, 0, 1024)
	b.ReportAllocs()
	for b.Loop() {
		buf = s.appendReply(buf[:0], 7)
	}
}
