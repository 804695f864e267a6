package zkcompat_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

// FuzzListener sends arbitrary bytes to a server. The server must respond with complete frames or
// close the connection, and must still serve the next client.
func FuzzListener(f *testing.F) {
	hello := (&jute.ConnectRequest{Timeout: 30000, Password: make([]byte, 16),
		HasReadOnly: true}).Append(nil)
	createOp, getOp, setOp, deleteOp := create("/f", "x"), get("/f", true), set("/f", "y"), remove("/f")
	node := func(xid int32, q jute.NodeOp) []byte { return zkclient.Request(xid, q.Op, q.Append(nil)) }
	watches := jute.SetWatches{Data: []string{"/f"}, Exist: []string{"/g"}, Children: []string{"/"},
		Persistent: []string{"/"}, Recursive: []string{"/"}}
	end := jute.MultiEnd.Append(nil)
	part := jute.MultiHeader{Op: jute.OpCreate, Code: -1}
	multi := append(append(part.Append(nil), createOp.Append(nil)...), end...)
	auth := append(jute.AppendInt(nil, 0), jute.AppendBuffer(jute.AppendString(nil, "digest"),
		[]byte("a:b"))...)
	for _, seed := range [][]byte{
		{}, []byte("ruok"), []byte("mntr\n"), []byte("dump"), []byte("wchp"), []byte("cons"),
		{0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0},
		zkclient.Frames(hello), zkclient.Frames(hello, hello),
		zkclient.Frames(hello, node(1, createOp), node(2, getOp), node(3, setOp), node(4, deleteOp),
			zkclient.Request(5, jute.OpCloseSession, nil)),
		zkclient.Frames(hello, zkclient.Request(1, jute.OpMulti, multi),
			zkclient.Request(2, jute.OpMultiRead, end), zkclient.Request(jute.XidPing, jute.OpPing, nil)),
		zkclient.Frames(hello, zkclient.Request(xidSetWatches, jute.OpSetWatches,
			watches.Append(nil, false)), zkclient.Request(xidSetWatches, jute.OpSetWatches2,
			watches.Append(nil, true)), node(1, createOp)),
		zkclient.Frames(hello, zkclient.Request(xidAuth, jute.OpAuth, auth),
			zkclient.Request(1, jute.OpWhoAmI, nil),
			zkclient.Request(2, jute.OpSASL, jute.AppendBuffer(nil, nil))),
		zkclient.Frames(hello,
			zkclient.Request(1, jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/"), 1)),
			zkclient.Request(2, jute.OpSync, jute.AppendString(nil, "/"))),
		zkclient.Frames(hello,
			zkclient.Request(1, jute.OpReconfig,
				append(jute.AppendString(jute.AppendString(jute.AppendString(nil,
					"server.4=h:1:2:participant;3"), "4"), ""), make([]byte, 8)...))),
		zkclient.Frames(hello, zkclient.Request(1, 1000, nil)),
		zkclient.Frames(hello, zkclient.Request(1, jute.OpSASL, jute.AppendBuffer(nil, nil)),
			zkclient.Request(2, jute.OpSASL,
				jute.AppendBuffer(nil, []byte(`username="bob",nonce="x",response=1`))),
			zkclient.Request(3, jute.OpPing, nil)),
	} {
		f.Add(seed, uint16(7))
	}

	tier := memtier.New(memtier.Options{})
	sessions := memtier.NewSessions(tier, 50*time.Millisecond, time.Minute)
	l := newPipeListener()
	cfg := testConfig{
		Listen: l, Tier: sessions.Tier(), Sessions: sessions, MaxFrame: 64 << 10,
		Logger: slog.New(slog.DiscardHandler),
	}
	withSASL(&cfg)
	server, err := cfg.listen()
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := errors.Join(server.Close(ctx), l.Close()); err != nil {
			f.Error(err)
		}
		sessions.Stop()
		tier.Close()
	})

	f.Fuzz(func(t *testing.T, stream []byte, chunkSize uint16) {
		if seen := 4 + 4; len(stream) >= seen+8 {
			stream = slices.Clone(stream)
			clear(stream[seen : seen+8]) // clear lastZxidSeen, which the server would wait for
		}
		nc := l.dial()
		// Reaching the deadline means that the server hangs.
		if err := nc.SetDeadline(time.Now().Add(testTimeout)); err != nil {
			t.Fatal(err)
		}
		readErr := make(chan error, 1)
		go func() { readErr <- checkFrames(nc, stream) }()
		for rest := stream; len(rest) > 0; {
			n := min(len(rest), int(chunkSize)+1)
			if _, err := nc.Write(rest[:n]); err != nil {
				break // the server closed the connection
			}
			rest = rest[n:]
		}
		nc.Close()
		if err := <-readErr; err != nil {
			t.Error(err)
		}
		waitForNoConnections(t, server)
		if n := server.Stats().Outstanding; n != 0 {
			t.Errorf("outstanding requests after the disconnect = %d, want 0", n)
		}
		next := &rawClient{t: t, nc: l.dial()}
		next.handshake(jute.ConnectRequest{Timeout: 30000})
		next.do(jute.NodeOp{Op: jute.OpExists, Path: "/"}, jute.CodeOK)
		next.expectReply(next.send(jute.OpCloseSession, nil), jute.CodeOK)
		next.nc.Close()
		waitForNoConnections(t, server)
	})
}

// checkFrames reads until the connection closes, and checks that each reply has a plausible length.
// The response to a four-letter word is text and is not checked.
func checkFrames(nc net.Conn, stream []byte) error {
	word := len(stream) >= 4 && stream[0] >= 'a' && stream[0] <= 'z'
	for first := true; ; first = false {
		var head [4]byte
		if _, err := io.ReadFull(nc, head[:]); err != nil {
			if errors.Is(err, io.ErrUnexpectedEOF) && !word {
				return err
			}
			return nil
		}
		if word {
			_, _ = io.Copy(io.Discard, nc)
			return nil
		}
		n := binary.BigEndian.Uint32(head[:])
		if n > 8<<20 || n < 16 && !first {
			return fmt.Errorf("reply length = %d, want 16 bytes to 8 MiB", n)
		}
		if _, err := io.CopyN(io.Discard, nc, int64(n)); err != nil {
			return nil // the client closed the connection
		}
	}
}

// waitForNoConnections spins, because a polling interval would slow down the fuzzer.
func waitForNoConnections(t *testing.T, server *zkcompat.Server) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); server.Stats().Connections > 0; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("server stats = %+v, want no connections", server.Stats())
		}
	}
}
