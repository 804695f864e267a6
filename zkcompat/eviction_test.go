package zkcompat_test

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// A reply holds most of the server's memory while another client sends a large request.
func TestMemoryShortageClosesStalledReaderButNotSlowOne(t *testing.T) {
	const size, reads = 1_000_000, 20
	for name, c := range map[string]struct {
		pause   time.Duration // before each read
		dropped uint64
	}{"slow": {50 * time.Millisecond, 0}, "stalled": {time.Second, 1}} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l := newPipeListener()
				ts := newTestServer(t, withListener(l), func(c *testConfig) { c.MaxMemory = size * 3 / 2 })
				reader, writer, value := l.connect(t), l.connect(t), strings.Repeat("x", size)
				for i := range 100 { // names are copied into the reply, unlike a large value
					writer.do(create(fmt.Sprint("/", i, value[:size/100]), ""), jute.CodeOK)
				}
				reader.sendOp(list("/", false))
				var reading sync.WaitGroup
				reading.Go(func() {
					for range reads {
						<-time.After(c.pause)
						if _, err := io.CopyN(io.Discard, reader.nc, size/reads); err != nil {
							return
						}
					}
					reader.nc.Close()
				})
				<-time.After(10 * time.Millisecond)
				writer.do(create("/b", value), jute.CodeOK)
				reading.Wait()
				if got := ts.server.Stats().Dropped; got != c.dropped {
					t.Errorf("dropped connections = %d, want %d", got, c.dropped)
				}
			})
		})
	}
}
