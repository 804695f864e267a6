package eventual

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// syncResponse produces a scripted peer's response to one sync request.
type syncResponse func(context.Context) ([]byte, error)

func respondWith(x message) syncResponse {
	return func(context.Context) ([]byte, error) { return encode(&x) }
}

// syncWithScript runs one anti-entropy exchange between m and a peer that sends the given
// responses in order, and fails any further request.
func (c *cluster) syncWithScript(m *member, responses ...syncResponse) error {
	script := make(chan syncResponse, len(responses))
	for _, r := range responses {
		script <- r
	}
	close(script)
	return c.withScriptedPeer(m, (*peer).syncRecords, func(ctx context.Context, _ *message) ([]byte, error) {
		if respond, ok := <-script; ok {
			return respond(ctx)
		}
		return nil, errors.New("the script has ended")
	}, func(*message) {})
}

// withScriptedPeer calls f with a peer of m that passes sync requests to respond, and pushes to
// receive.
func (c *cluster) withScriptedPeer(
	m *member, f func(*peer) error,
	respond func(context.Context, *message) ([]byte, error), receive func(*message),
) error {
	const ip, address = "10.0.9.9", "10.0.9.9:7400"
	l, err := c.net.Host(ip).Listen(address)
	if err != nil {
		c.t.Fatal(err)
	}
	server := peernet.Serve(l, map[byte]peernet.Method{
		methodDelta: {Handle: func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
			x, err := decode(body)
			if err == nil {
				receive(x)
			}
			return nil, err
		}},
		methodSync: {Handle: func(ctx context.Context, _ net.Addr, body []byte) ([]byte, error) {
			x, err := decode(body)
			if err != nil {
				return nil, err
			}
			return respond(ctx, x)
		}},
	}, testLogger())
	defer server.Close()
	client := peernet.NewClient(func(ctx context.Context) (net.Conn, error) {
		return c.net.Host(m.ip).Dial(ctx, address)
	})
	defer client.Close()
	p := newPeer(m.tier.replicator, Member{Name: "scripted", Addr: address})
	defer p.stop()
	p.client.Swap(&link{Client: client}).Close()
	return f(p)
}

// A record that a peer has received, but does not send, counts as deleted. That is valid only if
// the peer has sent all its records. Otherwise the member must delete nothing, and try again.
func TestIncompleteFetchDeletesNothing(t *testing.T) {
	// These are the records of remoteOrigin. The member has the first three. The peer no longer has
	// the third, or its tombstone, which was the fourth.
	const first, second, deleted, fifth = "/services/1", "/services/2", "/services/3", "/services/5"
	all := crdt.Vector{remoteOrigin: 5}
	type page struct {
		records []string
		known   crdt.Vector
		more    bool
		dropped crdt.Vector  // tombstones that the peer has dropped since the fetch began
		instead syncResponse // replaces the page
	}
	firstPage := page{records: []string{first}, known: crdt.Vector{remoteOrigin: 1}, more: true}
	lastPage := page{records: []string{second, fifth}, known: all}
	failure := page{instead: func(context.Context) ([]byte, error) { return nil, errors.New("failure") }}
	other := crdt.Origin{Name: "other", Incarnation: 1}
	for name, pages := range map[string][]page{
		"the first request fails": {failure},
		"a later request fails":   {firstPage, failure},
		"the peer stalls": {firstPage, {instead: func(ctx context.Context) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}},
		"a page is truncated": {firstPage, {instead: func(context.Context) ([]byte, error) {
			b, err := encode(&message{known: all})
			return b[:len(b)/2], err
		}}},
		"a partial page is empty": {firstPage, {known: all, more: true}, {known: all}},
		"a partial page has the final vector": {
			{records: []string{first}, known: all, more: true}, failure,
		},
		"the peer drops tombstones": {
			firstPage, {records: []string{fifth}, known: all, dropped: crdt.Vector{other: 1}},
		},
		"the peer fills a gap behind the cursor": {
			{records: []string{first, fifth}, known: crdt.Vector{remoteOrigin: 1}, more: true},
			{known: all},
		},
		"the peer receives the start of an origin behind the cursor": {
			{records: []string{fifth}, more: true}, {known: all},
		},
	} {
		for reason, dropped := range map[string]crdt.Vector{
			"missed tombstones": {remoteOrigin: 4}, "long absence": nil,
		} {
			t.Run(name+"/"+reason, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					c := newCluster(t, 1)
					m := c.members[0]
					records := make(map[string]*crdt.Record)
					for _, path := range []string{first, second, deleted} {
						m.merge(crdt.Record{Path: path})
						records[path] = new(m.record(path))
					}
					now := millisToClock(time.Now().UnixMilli())
					records[fifth] = &crdt.Record{
						Path: fifth, Origin: remoteOrigin, Seq: 5, Whole: true,
						Clock: now, Created: now, Changed: now,
					}
					m.tier.replicator.mu.Lock()
					m.tier.replicator.longAbsent = dropped == nil
					m.tier.replicator.mu.Unlock()
					// The pages come between two ordinary pulls.
					sync := func(pages ...page) error {
						pull := respondWith(message{records: []*crdt.Record{records[fifth]}, known: all, dropped: dropped})
						script := []syncResponse{pull}
						for _, p := range pages {
							x := message{known: p.known, more: p.more, dropped: dropped.Join(p.dropped)}
							for _, path := range p.records {
								x.records = append(x.records, records[path])
							}
							if p.instead == nil {
								p.instead = respondWith(x)
							}
							script = append(script, p.instead)
						}
						return c.syncWithScript(m, append(script, pull)...)
					}
					expect := func(after string, want map[string]bool) {
						t.Helper()
						for path, want := range want {
							if got := m.has(t, path); got != want {
								t.Errorf("after the %s fetch, %s exists = %v, want %v", after, path, got, want)
							}
						}
					}

					if err := sync(pages...); err == nil {
						t.Error("sync with an incomplete fetch succeeded, want an error")
					}
					expect("incomplete", map[string]bool{first: true, second: true, deleted: true})
					if err := sync(firstPage, lastPage); err != nil {
						t.Fatalf("sync with a complete fetch = %v, want success", err)
					}
					expect("complete", map[string]bool{first: true, second: true, deleted: false})
				})
			})
		}
	}
}

// A complete fetch proves nothing about the records that the peer has never received.
func TestCompleteFetchKeepsRecordsThatPeerHasNotReceived(t *testing.T) {
	const path = "/services/x"
	one := crdt.Vector{remoteOrigin: 1}
	for name, test := range map[string]struct {
		whole bool // the record has all fields, which release 0.1.0 does not relay
		peer  message
		kept  bool
	}{
		"unknown origin":             {true, message{}, true},
		"received":                   {true, message{known: one}, false},
		"whole record, only relayed": {true, message{relayed: one}, true},
		"relayed record":             {false, message{relayed: one}, false},
		"relayed record, not seen":   {false, message{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				m, now := c.members[0], millisToClock(time.Now().UnixMilli())
				s := m.tier.replicator
				s.mergeAndLearn([]*crdt.Record{{
					Path: path, Origin: remoteOrigin, Seq: 1, Whole: test.whole,
					Clock: now, Created: now, Changed: now,
				}}, nil)
				s.mu.Lock()
				s.longAbsent = true
				s.mu.Unlock()
				empty := respondWith(test.peer)
				if err := c.syncWithScript(m, empty, empty, empty); err != nil {
					t.Fatalf("sync = %v, want success", err)
				}
				if got := m.has(t, path); got != test.kept {
					t.Errorf("%s exists = %v, want %v", path, got, test.kept)
				}
			})
		})
	}
}
