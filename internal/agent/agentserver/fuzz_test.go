package agentserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// replayConn reads from a fixed input and discards writes.
type replayConn struct {
	discardConn

	r io.Reader
}

func (s replayConn) Read(b []byte) (int, error) { return s.r.Read(b) }

func (replayConn) SetReadDeadline(time.Time) error { return nil }

func (replayConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

func (replayConn) LocalAddr() net.Addr { return &net.TCPAddr{} }

// FuzzAgentConn checks that no request crashes the server or leaks quota.
func FuzzAgentConn(f *testing.F) {
	watch := protocol.WatchSpec{Number: 1, Scope: uint8(tiers.ScopeData)}
	persistent := protocol.WatchSpec{Number: 2, Scope: uint8(tiers.ScopeRecursive)}
	identity := []protocol.Identity{{Scheme: "digest", ID: "a:b"}, {Scheme: "super"}}
	write := protocol.Txn{Request: 1, Caller: identity,
		Ops: []protocol.Op{{Kind: 1, Path: "/a", ACL: []protocol.ACL{{Perms: 31, Scheme: "auth"}}}}}
	open := &protocol.Attach{Timeout: int64(time.Minute)}
	for _, pair := range [][2]struct {
		kind   protocol.Kind
		record any
	}{
		{{protocol.KindRead, &protocol.Query{Path: "/", Want: 2, Caller: identity, Watch: watch}},
			{protocol.KindCancel, nil}},
		{{protocol.KindAddWatch, &protocol.Query{Path: "/", Watch: persistent}},
			{protocol.KindSubmit, &write}},
		{{protocol.KindSubmit, &write}, {protocol.KindFollow,
			&protocol.Query{Path: "/a", After: 1, Watch: watch}}},
		{{protocol.KindOpen, open}, {protocol.KindTouch, []int64{1, 1, -1}}},
		{{protocol.KindOpen, open}, {protocol.KindClose,
			&protocol.CloseSession{Attachment: 1, Lease: protocol.Attach{Session: 1}}}},
		{{protocol.KindAttach, &protocol.Attach{Session: 1, Password: []byte("x")}},
			{protocol.KindDetach, nil}},
		{{protocol.KindOutcome, &protocol.OutcomeQuery{Session: 1, Request: 1, Settle: true}},
			{protocol.KindPing, nil}},
		{{protocol.KindFeed, &protocol.FeedQuery{Path: "/"}}, {protocol.KindUnwatch, nil}},
	} {
		first, err := wire.Marshal(pair[0].record)
		if err != nil {
			f.Fatal(err)
		}
		second, err := wire.Marshal(pair[1].record)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(byte(pair[0].kind), first, byte(pair[1].kind), second)
	}
	f.Fuzz(func(t *testing.T, k1 byte, body1 []byte, k2 byte, body2 []byte) {
		var b []byte
		for i, m := range []protocol.Frame{{Kind: protocol.Kind(k1), Body: body1},
			{Kind: protocol.Kind(k2), Body: body2}} {
			b = binary.BigEndian.AppendUint32(b, uint32(protocol.HeaderSize+len(m.Body)))
			b = binary.BigEndian.AppendUint64(append(b, byte(m.Kind)), uint64(i+1))
			b = append(b, m.Body...)
		}
		tree := memtier.New(memtier.Options{})
		defer tree.Close()
		sessions := memtier.NewSessions(tree, time.Second, time.Minute)
		defer sessions.Stop()
		s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{
			Tier: sessions.Tier(), Sessions: sessions, Feeder: tree,
			Outcome: func(_ context.Context, s tiers.SessionID, r tiers.RequestID, sent time.Time,
				_ bool,
			) (tiers.Outcome, error) {
				return tree.OutcomeOf(s, r, sent), nil
			},
		}}
		a := new(quota)
		ac := newAgentConn(s, protocol.NewLink(replayConn{r: bytes.NewReader(b)},
			protocol.ServerBuffer), Agent{Identities: []tiers.Identity{{Scheme: "x509",
			ID: "CN=web"}}}, a)
		if err := ac.run(); err == nil {
			t.Error("run() = nil, want an error at the end of the input")
		}
		if a.requests != 0 || a.bytes != 0 || a.watches != 0 || a.sessions != 0 {
			t.Errorf("quota after closing = %+v, want all counters zero", a)
		}
	})
}

// FuzzFeedRequests checks that no feed request crashes the server.
func FuzzFeedRequests(f *testing.F) {
	b := &tiers.Batch{Complete: true, Changes: []tiers.Change{{Path: "/a", Data: []byte("1")}}}
	f.Add(byte(protocol.KindBatch), protocol.EncodeBatch(b))
	f.Add(byte(protocol.KindFeed), []byte{0x94, 0xa1, '/', 0xc0, 0xc0, 0xc4, 0x01, 0x00})
	f.Add(byte(protocol.KindFeedEnded), []byte{0x90})
	f.Add(byte(protocol.KindFeedAck), []byte{0xd3, 0x80, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, k byte, body []byte) {
		l := protocol.NewLink(discardConn{}, protocol.ServerBuffer)
		tree := memtier.New(memtier.Options{})
		defer tree.Close()
		s := &Server{cfg: Config{Tier: tree, Feeder: tree}, ctx: t.Context(), turns: turns.NewNode()}
		ac := newAgentConn(s, l,
			Agent{}, new(quota))
		// An error would close the connection.
		_ = ac.handleFeed(protocol.Frame{Kind: protocol.Kind(k), Number: 1, Body: body})
		ac.cancel()
		ac.work.Wait()
		l.Wait()
	})
}

// discardConn discards writes.
type discardConn struct{ net.Conn }

func (discardConn) Write(b []byte) (int, error) { return len(b), nil }

func (discardConn) SetWriteDeadline(time.Time) error { return nil }

func (discardConn) Close() error { return nil }
