package remote

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// said is a connection whose other side has said all that it will, and takes everything.
type said struct {
	nowhere

	r io.Reader
}

func (s said) Read(b []byte) (int, error)    { return s.r.Read(b) }
func (said) SetReadDeadline(time.Time) error { return nil }
func (said) RemoteAddr() net.Addr            { return &net.TCPAddr{} }
func (said) LocalAddr() net.Addr             { return &net.TCPAddr{} }

// FuzzGuest: whatever an agent sends, its member goes on, and keeps nothing of it once the
// connection has ended.
func FuzzGuest(f *testing.F) {
	watch := watchSpec{Number: 1, Scope: uint8(tiers.ScopeData)}
	kept := watchSpec{Number: 2, Scope: uint8(tiers.ScopeRecursive)}
	who := []identity{{Scheme: "digest", ID: "a:b"}, {Scheme: "super"}}
	write := txn{Request: 1, Caller: who, Ops: []op{{Kind: 1, Path: "/a", ACL: []acl{{Perms: 31, Scheme: "auth"}}}}}
	open := &attach{Timeout: int64(time.Minute)}
	for _, pair := range [][2]struct {
		kind
		record any
	}{
		{{kindRead, &query{Path: "/", Want: 2, Caller: who, Watch: watch}}, {kindCancel, nil}},
		{{kindAddWatch, &query{Path: "/", Watch: kept}}, {kindSubmit, &write}},
		{{kindSubmit, &write}, {kindFollow, &query{Path: "/a", After: 1, Watch: watch}}},
		{{kindOpen, open}, {kindTouch, []int64{1, 1, -1}}},
		{{kindOpen, open}, {kindClose, &closing{Attachment: 1, Lease: attach{Session: 1}}}},
		{{kindAttach, &attach{Session: 1, Password: []byte("x")}}, {kindDetach, nil}},
		{{kindOutcome, &outcomeQuery{Session: 1, Request: 1, Settle: true}}, {kindPing, nil}},
		{{kindFeed, &feedQuery{Path: "/"}}, {kindUnwatch, nil}},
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
		for i, m := range []frame{{kind: kind(k1), body: body1}, {kind: kind(k2), body: body2}} {
			b = binary.BigEndian.AppendUint32(b, uint32(headerSize+len(m.body)))
			b = binary.BigEndian.AppendUint64(append(b, byte(m.kind)), uint64(i+1))
			b = append(b, m.body...)
		}
		tree := memtier.New(memtier.Options{})
		defer tree.Close()
		sessions := memtier.NewSessions(tree, time.Second, time.Minute)
		defer sessions.Stop()
		s := &Server{ctx: t.Context(), host: Host{
			Tier: sessions.Tier(), Sessions: sessions, Feeder: tree,
			Outcome: func(_ context.Context, s tiers.SessionID, r tiers.RequestID, sent time.Time, _ bool,
			) (tiers.Outcome, error) {
				return tree.OutcomeOf(s, r, sent), nil
			},
		}}
		a := new(account)
		g := newGuest(s, newLink(said{r: bytes.NewReader(b)}, guestBuffer), Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=web"}}}, a)
		if err := g.run(); err == nil {
			t.Error("the connection has not ended")
		}
		if a.requests != 0 || a.bytes != 0 || a.watches != 0 || a.sessions != 0 {
			t.Errorf("left: %+v", a)
		}
	})
}

// FuzzAnswers: whatever a member answers, an agent has an answer or an error.
func FuzzAnswers(f *testing.F) {
	r := tiers.Receipt{Zxid: 1, View: tiers.View{Data: []byte("1"), Children: []string{"a"}},
		Results: []tiers.Result{{Path: "/a"}}}
	for _, err := range []error{
		nil, &tiers.OpError{Op: "create", Path: "/a", Err: tiers.ErrNoAuth}, &tiers.TooLargeError{Size: 2, Limit: 1},
		&tiers.ValueError{Rule: "/a", Line: 2, Key: "b", Reason: "c"},
		&tiers.LimitedError{Limit: "tag=a", After: time.Second},
		&tiers.StaleError{Path: "/a", Known: true}, &tiers.UnknownOutcomeError{Cause: tiers.ErrClosed},
	} {
		a := answerOf(&r, err)
		b, err := wire.Marshal(&a)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var a answer
		if wire.Unmarshal(body, &a) == nil {
			if _, err := a.receipt(); err != nil && err.Error() == "" && a.Err.Text != "" {
				t.Errorf("%+v has no text", a.Err)
			}
		}
		var e event
		if wire.Unmarshal(body, &e) == nil {
			c := new(Client)
			c.routes.init(nil)
			c.watches.init(c.Contract)
			deliverEvent(c, &e, false)
		}
		var w welcome
		if wire.Unmarshal(body, &w) == nil {
			for i := range w.Paths {
				w.Paths[i].contract()
			}
		}
		var at routes
		at.init(nil)
		_ = at.hear(body) // its error ends the connection
	})
}
