package agentclient

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// FuzzFeed checks that no feed frame crashes the client.
func FuzzFeed(f *testing.F) {
	b := &tiers.Batch{Complete: true, Changes: []tiers.Change{{Path: "/a", Data: []byte("1")}}}
	f.Add(byte(protocol.KindBatch), protocol.EncodeBatch(b))
	f.Add(byte(protocol.KindFeed), []byte{0x94, 0xa1, '/', 0xc0, 0xc0, 0xc4, 0x01, 0x00})
	f.Add(byte(protocol.KindFeedEnded), []byte{0x90})
	f.Add(byte(protocol.KindFeedAck), []byte{0xd3, 0x80, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, k byte, body []byte) {
		c := new(Client)
		c.feeds.init()
		x := &feed{c: c, source: &c.feeds, more: make(chan struct{}, 1), number: 1}
		c.feeds.open[1] = x
		if c.feeds.handleFrame(protocol.Frame{Kind: protocol.Kind(k), Number: 1,
			Body: body}) == nil && len(x.queue) > 0 {
			_, _ = x.Next(t.Context()) // either an error or a batch is fine
		}
	})
}

// FuzzResponses checks that no response crashes the client.
func FuzzResponses(f *testing.F) {
	r := tiers.Receipt{Zxid: 1, View: tiers.View{Data: []byte("1"), Children: []string{"a"}},
		Results: []tiers.Result{{Path: "/a"}}}
	for _, err := range []error{
		nil, &tiers.OpError{Op: "create", Path: "/a", Err: tiers.ErrNoAuth},
		&tiers.TooLargeError{Size: 2, Limit: 1},
		&tiers.ValueError{Rule: "/a", Line: 2, Key: "b", Reason: "c"},
		&tiers.LimitedError{Limit: "tag=a", After: time.Second},
		&tiers.StaleError{Path: "/a", Known: true},
		&tiers.UnknownOutcomeError{Cause: tiers.ErrClosed},
	} {
		a := protocol.EncodeResponse(&r, err)
		b, err := wire.Marshal(&a)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var a protocol.Response
		if wire.Unmarshal(body, &a) == nil {
			if _, err := a.Decode(); err != nil && err.Error() == "" && a.Err.Text != "" {
				t.Errorf("decoding %+v gave an empty error message", a.Err)
			}
		}
		var e protocol.Event
		if wire.Unmarshal(body, &e) == nil {
			c := new(Client)
			c.routes.init(nil)
			c.watches.init(c)
			c.watches.deliverEvent(&e)
		}
		var w protocol.Welcome
		if wire.Unmarshal(body, &w) == nil {
			for i := range w.Paths {
				w.Paths[i].Decode()
			}
		}
		if paths, err := decodeRouteUpdate(body); err == nil {
			routeChange{to: paths}.replicates()
		}
	})
}
