package sessions_test

import (
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// A grouping is a way to send requests, which must not affect their results.
type grouping struct {
	split func(indexes []int) [][]int // returns the batches
}

func oneBatch(all []int) [][]int { return [][]int{all} }

func batchesOf(size int) func([]int) [][]int {
	return func(all []int) [][]int { return slices.Collect(slices.Chunk(all, size)) }
}

// batches returns the batches for n requests.
func (g grouping) batches(n int) [][]int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return g.split(all)
}

// forEachGrouping runs f with three members, of which the second is the previous host.
func forEachGrouping(t *testing.T, f func(*testing.T, *cluster, grouping)) {
	t.Parallel()
	for name, g := range map[string]grouping{
		"one at a time": {split: batchesOf(1)},
		"pairs":         {split: batchesOf(2)},
		"one batch":     {split: oneBatch},
		"reversed": {split: func(all []int) [][]int {
			slices.Reverse(all)
			return oneBatch(all)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runClusterOnce(t, 3, false, func(t *testing.T, c *cluster) { f(t, c, g) })
		})
	}
}

// take requests the sessions, and returns the answers for each by the name of the responder.
func (m *member) take(requests ...sessions.Handover) []map[string]sessions.Answer {
	t := m.c.t
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	answers := make([]map[string]sessions.Answer, len(requests))
	m.peers.Take(ctx, requests, func(taken []sessions.Taken) {
		for _, x := range taken {
			if answers[x.Index] != nil {
				t.Errorf("request %d was answered twice, want once", x.Index)
			}
			answers[x.Index] = make(map[string]sessions.Answer)
			for _, a := range x.Answers {
				from := a.From
				a.From = ""
				answers[x.Index][from] = a
			}
		}
	}, func(i int, a sessions.Answer) { t.Errorf("request %d got the late answer %+v, want none", i, a) })
	return answers
}

// reconnected opens a session, and attaches it again for the given connection and last seen zxid.
func (m *member) reconnected(timeout time.Duration, connection uint64, seen tiers.Zxid) tiers.Lease {
	l, _ := m.open(timeout)
	ctx := sideband.WithConnection(m.c.t.Context(), sideband.Connection{ID: connection})
	l, err := m.AttachSeen(ctx, seen, l.ID, l.Password[:], timeout, func(error) {})
	if err != nil {
		m.c.t.Fatal(err)
	}
	return l
}

func TestTakeReturnsTheAnswerForEachSession(t *testing.T) {
	forEachGrouping(t, func(t *testing.T, c *cluster, g grouping) {
		asker, host, third := c.members[0], c.members[1], c.members[2]
		restarted, _ := host.open(10 * time.Second)
		host.crash()
		advance(3 * time.Second)
		host.start()
		open := func(seconds time.Duration) tiers.Lease { return host.reconnected(seconds*time.Second, 5, 100) }
		registered, closed, moved, detached := open(10), open(10), open(10), open(15)
		host.mustCreate(registered.ID, "/locks/a")
		host.Close(t.Context(), closed).Wait(t.Context())
		host.Give(moved.ID, third.name, 0)
		host.Detach(detached)
		type request = sessions.Handover
		held := func(seconds time.Duration) *sessions.Answer {
			return &sessions.Answer{Held: true, Timeout: seconds * time.Second}
		}
		cases := []struct {
			name    string
			request request
			want    *sessions.Answer // nil if the host refuses to answer
			stays   bool
		}{
			{"no zxid", request{Session: open(11).ID}, held(11), false},
			{"outdated", request{Session: open(10).ID, AsOf: 99}, nil, true},
			{"current", request{Session: open(12).ID, AsOf: 100}, held(12), false},
			{"another connection", request{Session: open(10).ID, Connection: 7, ConnectedAt: 5},
				&sessions.Answer{Superseded: true}, true},
			{"same connection", request{Session: open(13).ID, Connection: 5, ConnectedAt: 7}, held(13), false},
			{"registered", request{Session: registered.ID}, &sessions.Answer{Logged: true}, true},
			{"closed", request{Session: closed.ID}, &sessions.Answer{Ended: true}, false},
			{"handshake", request{Session: open(14).ID, Connection: 7}, held(14), false},
			{"moved", request{Session: moved.ID}, &sessions.Answer{MovedTo: third.name}, false},
			{"before the restart", request{Session: restarted.ID}, &sessions.Answer{}, false},
			{"outdated, but detached", request{Session: detached.ID, AsOf: 99}, held(15), false},
		}
		for _, batch := range g.batches(len(cases)) {
			var requests []request
			for _, i := range batch {
				requests = append(requests, cases[i].request)
			}
			for j, answers := range asker.take(requests...) {
				x := cases[batch[j]]
				got, answered := answers[host.name]
				if answered != (x.want != nil) || answered && got != *x.want {
					t.Errorf("%s: answers = %+v, want %+v from %s", x.name, answers, x.want, host.name)
				}
				if _, answered := answers[third.name]; !answered && !got.Held && !got.Superseded {
					t.Errorf("%s: answers = %+v, want one from %s too", x.name, answers, third.name)
				}
				if _, stays := host.Hosted(x.request.Session); stays != x.stays {
					t.Errorf("%s: the host has the session = %t, want %t", x.name, stays, x.stays)
				}
				if got.Held {
					if next, _ := host.Give(x.request.Session, third.name, 0); next.MovedTo != asker.name {
						t.Errorf("%s: next answer = %+v, want MovedTo %s", x.name, next, asker.name)
					}
				}
			}
		}
	})
}

// The encoding of release 0.12.0, in which each record is an array.
const wireTakeAll = 5

func wireAnswer(failed, superseded bool, a sessions.Answer) []any {
	return []any{failed, []any{a.Held, int64(a.Timeout), a.MovedTo, a.Logged, int64(a.Away), a.Ended},
		superseded}
}

// serveStub replaces the member's peer server with one that has only the given handlers.
func (m *member) serveStub(handlers map[byte]func(body []byte) (any, error)) (stop func() error) {
	methods := make(map[byte]peernet.Method)
	for method, handle := range handlers {
		methods[method] = peernet.Method{
			Handle: func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
				response, err := handle(body)
				if err != nil {
					return nil, err
				}
				return wire.Marshal(response)
			},
		}
	}
	return peernet.Serve(m.replacePeerServer(), methods, nil).Close
}

func TestBatchedHandoverKeepsItsEncoding(t *testing.T) {
	runClusterOnce(t, 2, false, func(t *testing.T, c *cluster) {
		type request struct {
			_msgpack  struct{} `msgpack:",as_array"`
			Asker     string
			Handovers [][]int64
		}
		answers := []sessions.Answer{
			{Held: true, Timeout: time.Minute}, {MovedTo: "C", Away: time.Second}, {Logged: true},
			{Ended: true}, {Superseded: true},
		}
		var requests []sessions.Handover
		var response []any
		want := request{Asker: "A"}
		for i, a := range answers {
			n := int64(10 * i)
			requests = append(requests, sessions.Handover{Session: tiers.SessionID(n + 1),
				AsOf: tiers.Zxid(n + 2), Connection: uint64(n + 3), ConnectedAt: tiers.Zxid(n + 4)})
			want.Handovers = append(want.Handovers, []int64{n + 1, n + 2, n + 3, n + 4})
			response = append(response, wireAnswer(false, a.Superseded, a))
		}
		defer c.members[1].serveStub(map[byte]func([]byte) (any, error){
			wireTakeAll: func(body []byte) (any, error) {
				var got request
				if err := wire.Unmarshal(body, &got); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("request = %+v, %v; want %+v", got, err, want)
				}
				return response, nil
			},
		})()
		for i, got := range c.members[0].take(requests...) {
			if got["B"] != answers[i] {
				t.Errorf("answers to request %d = %+v, want %+v", i, got, answers[i])
			}
		}
	})
}

// An empty answer would state that the member does not hold the session.
func TestTakeIgnoresUnusableResponses(t *testing.T) {
	held := wireAnswer(false, false, sessions.Answer{Held: true, Timeout: time.Minute})
	failed := wireAnswer(true, false, sessions.Answer{})
	for name, x := range map[string]struct {
		response any
		err      error
	}{
		"no answers":       {response: []any{}},
		"too few answers":  {response: []any{held}},
		"too many answers": {response: []any{held, held, held}},
		"malformed answer": {response: []any{held, "text"}},
		"failed answers":   {response: []any{failed, failed}},
		"error":            {err: errors.New("the member is stopping")},
	} {
		t.Run(name, func(t *testing.T) {
			runClusterOnce(t, 2, false, func(t *testing.T, c *cluster) {
				defer c.members[1].serveStub(map[byte]func([]byte) (any, error){
					wireTakeAll: func([]byte) (any, error) { return x.response, x.err },
				})()
				start := time.Now()
				for i, got := range c.members[0].take(sessions.Handover{Session: 1}, sessions.Handover{Session: 2}) {
					if got == nil || len(got) > 0 {
						t.Errorf("answers to request %d = %#v, want an empty set", i, got)
					}
				}
				if took := time.Since(start); took >= time.Second {
					t.Errorf("Take took %v, want it to return before its deadline", took)
				}
			})
		})
	}
}

// The host has handed the sessions over, and the connection breaks before its response arrives.
func TestTakeRetriesAfterLostResponse(t *testing.T) {
	forEachGrouping(t, func(t *testing.T, c *cluster, g grouping) {
		asker, host := c.members[0], c.members[1]
		for _, batch := range g.batches(3) {
			var requests []sessions.Handover
			for _, i := range batch {
				l, _ := host.open(time.Duration(10+i) * time.Second)
				requests = append(requests, sessions.Handover{Session: l.ID})
			}
			asker.take(sessions.Handover{Session: 1}) // connects the members
			c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
			const handedOver = 10 * time.Millisecond
			time.AfterFunc(handedOver+5*time.Millisecond, func() { c.net.Reset("10.0.0.1", "10.0.0.2") })
			for j, got := range asker.take(requests...) {
				want := sessions.Answer{Held: true, Timeout: time.Duration(10+batch[j]) * time.Second}
				if got[host.name] != want {
					t.Errorf("answers to request %d = %+v, want %+v", batch[j], got, want)
				}
			}
		}
	})
}
