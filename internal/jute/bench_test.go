package jute_test

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

func BenchmarkDecodeRequest(b *testing.B) {
	h := jute.RequestHeader{Xid: 1, Op: jute.OpSetData}
	q := jute.NodeOp{Op: jute.OpSetData, Path: "/services/one/of/them", Data: make([]byte, 100), Version: -1}
	body := q.Append(h.Append(nil))
	b.ReportAllocs()
	for b.Loop() {
		d := jute.NewDecoder(body)
		if err := h.Decode(d); err != nil {
			b.Fatal(err)
		}
		got := jute.NodeOp{Op: h.Op}
		if err := got.Decode(d); err != nil {
			b.Fatal(err)
		}
	}
}
