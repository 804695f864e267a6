package zkcompat_test

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/zkcompat"
)

// BenchmarkGetData measures pipelined reads, in memory (without system calls) and over loopback.
// The results include the cost of the tier and the client.
func BenchmarkGetData(b *testing.B) {
	b.Run("in memory", func(b *testing.B) {
		l := newPipeListener()
		benchmarkGetData(b, l, func() (net.Conn, error) { return l.dial(), nil }, nil)
	})
	b.Run("in memory, recorded", func(b *testing.B) {
		l := newPipeListener()
		benchmarkGetData(b, l, func() (net.Conn, error) { return l.dial(), nil },
			advice.Beside(book.NewRecorder())) // the sinks that strata serve uses
	})
	for name, sink := range map[string]traffic.Sink{
		"loopback": nil, "loopback, recorded": advice.Beside(book.NewRecorder()),
	} {
		b.Run(name, func(b *testing.B) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			dial := func() (net.Conn, error) { return net.Dial("tcp", l.Addr().String()) }
			benchmarkGetData(b, l, dial, sink)
		})
	}
}

const pipelineDepth = 32

func benchmarkGetData(b *testing.B, l net.Listener, dial func() (net.Conn, error),
	sink traffic.Sink,
) {
	read := get("/", false)
	round := pipeline(b, l, dial, sink, &read)
	b.ReportAllocs()
	for done := 0; b.Loop(); done++ {
		if done%pipelineDepth == 0 {
			round()
		}
	}
}

// pipeline starts a server and returns a function that sends pipelineDepth copies of a request and
// reads their responses.
func pipeline(b testing.TB, l net.Listener, dial func() (net.Conn, error), sink traffic.Sink,
	q *jute.NodeOp,
) (round func()) {
	tier := memtier.New(memtier.Options{})
	b.Cleanup(func() { tier.Close() })
	sessions := memtier.NewSessions(tier, time.Minute, time.Minute)
	b.Cleanup(sessions.Stop)
	server, err := zkcompat.Listen(zkcompat.Config{Listen: l, Tier: sessions.Tier(),
		Sessions: sessions, Logger: slog.New(slog.DiscardHandler),
		Traffic: sink})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := server.Close(context.Background()); err != nil {
			b.Error(err)
		}
	})
	nc, err := dial()
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { nc.Close() })
	buf := make([]byte, 64<<10)
	exchange := func(frames []byte, replies int) {
		if _, err := nc.Write(frames); err != nil {
			b.Fatal(err)
		}
		for range replies {
			if _, err := io.ReadFull(nc, buf[:4]); err != nil {
				b.Fatal(err)
			}
			if _, err := io.ReadFull(nc, buf[:binary.BigEndian.Uint32(buf)]); err != nil {
				b.Fatal(err)
			}
		}
	}
	connect := jute.ConnectRequest{Timeout: 30000, Password: make([]byte, 16)}
	exchange(zkclient.Frames(connect.Append(nil)), 1)
	h := jute.RequestHeader{Xid: 1, Op: q.Op}
	one := q.Append(h.Append(nil))
	var many []byte
	for range pipelineDepth {
		many = append(many, zkclient.Frames(one)...)
	}
	return func() { exchange(many, pipelineDepth) }
}
