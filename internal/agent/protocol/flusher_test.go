package protocol

import (
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestFlusherWritesOnceToEachLinkDespiteBlockedOnes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var f Flusher
		var conns []*countingConn
		var from, to []*Link
		for range 3 * minFlushGroup {
			here, there := net.Pipe()
			defer here.Close()
			c := &countingConn{Conn: here}
			conns = append(conns, c)
			from, to = append(from, NewLink(c, ServerBuffer)), append(to, NewLink(there, ClientBuffer))
		}
		for round := range int32(2) {
			start := time.Now()
			for _, l := range from {
				f.Send(l, Message{Kind: KindBatch, Number: 0})
				f.Send(l, Message{Kind: KindBatch, Number: 1})
			}
			for i := 1; i < len(to); i += 2 { // the other peers do not read
				for want := range uint64(2) {
					if got, err := to[i].Read(); err != nil || got.Number != want {
						t.Fatalf("link %d: Read() = frame %d, %v, want frame %d", i, got.Number, err, want)
					}
				}
				from[i].Wait()
				if got := conns[i].writes.Load(); got != round+1 {
					t.Errorf("link %d has had %d writes, want %d", i, got, round+1)
				}
			}
			if took := time.Since(start); took != coalesceDelay {
				t.Errorf("the messages took %v, want %v", took, coalesceDelay)
			}
			f.Wait()
		}
	})
}
