package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// Entries can be read in any order, from sealed segments and from the active one.
func TestEntriesOfAllSizesRoundTrip(t *testing.T) {
	longtest.Require(t)
	d := newDiskLog(t)
	rng := rand.New(rand.NewPCG(1, 2))
	sizes := []int{
		0, 1, 3, frameBufferSize - 40, frameBufferSize - 8, frameBufferSize, frameBufferSize + 1, 40 << 10, 64 << 10,
		70 << 10,
	}
	var all [][]byte // entry i+1
	write := func(size int) {
		t.Helper()
		b := make([]byte, size)
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		all = append(all, b)
		if err := d.log.StoreLog(&raft.Log{Index: uint64(len(all)), Term: 1, Data: b}); err != nil {
			t.Fatal(err)
		}
	}
	check := func(i int) {
		t.Helper()
		var x raft.Log
		if err := d.log.GetLog(uint64(i+1), &x); err != nil || x.Index != uint64(i+1) ||
			!bytes.Equal(x.Data, all[i]) {
			t.Fatalf("GetLog(%d) of %d bytes = %v, index %d with %d bytes; want the written entry",
				i+1, len(all[i]), err, x.Index, len(x.Data))
		}
	}
	for _, size := range sizes {
		write(size)
		for range 700 { // more than one read of a segment's index returns
			write(rng.IntN(100))
		}
	}
	if n := len(d.state().Segments); n < 4 {
		t.Fatalf("the log has %d segments, want at least 4", n)
	}
	for range 2 {
		for i := range all {
			check(i)
		}
		for range 2000 {
			check(rng.IntN(len(all)))
		}
		if err := d.log.GetLog(
			uint64(len(all)+1), new(raft.Log),
		); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("GetLog beyond the end = %v, want ErrLogNotFound", err)
		}
		d.reopen()
	}
}
