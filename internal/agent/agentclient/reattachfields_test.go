package agentclient

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// recordAttaches returns a function that lists the attach requests since its last call. edit, if
// not nil, runs for each request before the member executes it.
func (h *testCluster) recordAttaches(edit func(*sideband.ResumeRequest)) (take func() []sideband.ResumeRequest) {
	var mu sync.Mutex
	var all []sideband.ResumeRequest
	h.onBatch.Store(new(func(batch []sideband.ResumeRequest) {
		mu.Lock()
		defer mu.Unlock()
		for i := range batch {
			all = append(all, batch[i])
			if edit != nil {
				edit(&batch[i])
			}
		}
	}))
	return func() (taken []sideband.ResumeRequest) {
		mu.Lock()
		defer mu.Unlock()
		taken, all = all, nil
		return taken
	}
}

// The member needs the connection and its zxid to tell whether the client has since gone elsewhere.
func TestFailoverRepeatsEachHolderHandshake(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c, take := h.client(), h.recordAttaches(nil)
		write := func() {
			txn := tiers.Txn{Ops: []tiers.Op{create("/x-", tiers.PersistentSequential)}}
			if _, err := tiers.Do(t.Context(), c, txn); err != nil {
				t.Fatal(err)
			}
		}
		type handshake struct {
			tag        string
			timeout    time.Duration
			connection sideband.Connection
		}
		want := make(map[tiers.SessionID]handshake)
		for i, ahead := range []tiers.Zxid{-1, 0, 1000} { // of the agent's zxid; the first is only opened
			write()
			x := handshake{fmt.Sprint("client ", i), time.Duration(20+i) * time.Second,
				sideband.Connection{AsOf: 1}}
			ctx := sessioninfo.WithRecord(t.Context(),
				sessioninfo.NewRecord(sessioninfo.Description{Tag: x.tag}, nil))
			l, err := c.sessions.Open(ctx, x.timeout, func(error) {})
			if err == nil && ahead >= 0 {
				x.connection.AsOf = c.Zxid() + ahead
				seen := x.connection.AsOf * min(ahead, 1)
				_, err = c.sessions.AttachSeen(ctx, seen, l.ID, l.Password[:], x.timeout, func(error) {})
				r := take()[0]
				if r.Seen != x.connection.AsOf || r.Connection.ID == 0 || r.Connection.AsOf != 0 {
					t.Errorf("handshake = %+v, want Seen %d and a new connection", r, x.connection.AsOf)
				}
				x.connection.ID = r.Connection.ID
			}
			if err != nil {
				t.Fatal(err)
			}
			want[l.ID] = x
		}
		write()
		seen := c.Zxid()
		h.failOver(c)
		for _, r := range take() {
			client, _ := r.Client.Get()
			got := handshake{client.Tag, r.Timeout, r.Connection}
			if x, ours := want[r.ID]; ours && (got != x || r.Seen != seen) {
				t.Errorf("request = %+v with Seen %d, want %+v with Seen %d", got, r.Seen, x, seen)
			}
			delete(want, r.ID)
		}
		if len(want) > 0 {
			t.Errorf("the sessions %+v were not reattached, want all", want)
		}
		h.servers[0].EachAgent(func(_ tiers.Tier, sessions, _ int) {
			if sessions != 3 {
				t.Errorf("%d sessions are subject to rate limits, want 3", sessions)
			}
		})
	})
}

func TestFailoverAppliesEachResultToItsSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.identity.Trusted = false // so that it may use only attached sessions
		c := h.client()
		type session struct {
			name     string
			failures []error // of the successive attaches
			want     error
			attaches int
			lost     chan error
		}
		retry := tiers.ErrUnavailable
		sessions := make(map[tiers.SessionID]*session)
		for _, s := range []*session{
			{name: "moves"},
			{name: "expired", failures: []error{tiers.ErrSessionExpired}, want: tiers.ErrSessionExpired},
			{name: "undecided", failures: []error{retry, tiers.ErrClosed}},
			{name: "superseded", failures: []error{sideband.ErrSuperseded}, want: tiers.ErrSessionMoved},
			{name: "undecided, then expired", failures: []error{retry, tiers.ErrSessionExpired},
				want: tiers.ErrSessionExpired},
			{name: "moves too"},
		} {
			s.lost = make(chan error, 2)
			l, err := c.Sessions().Open(t.Context(), time.Minute, func(err error) { s.lost <- err })
			if err != nil {
				t.Fatal(err)
			}
			sessions[l.ID] = s
		}
		take := h.recordAttaches(func(r *sideband.ResumeRequest) {
			s := sessions[r.ID]
			if s == nil {
				return
			}
			if s.attaches < len(s.failures) {
				done, err := r.Done, s.failures[s.attaches]
				r.Password, r.Done = nil, func(sideband.ResumeResult) { done(sideband.ResumeResult{Err: err}) }
			}
			s.attaches++
		})
		h.failOver(c)
		<-time.After(time.Second)
		take()
		for id, s := range sessions {
			var lost error
			attaches := len(s.failures) + 1
			if len(s.lost) > 0 {
				lost, attaches = <-s.lost, len(s.failures)
			}
			if !errors.Is(lost, s.want) || len(s.lost) > 0 || s.attaches != attaches {
				t.Errorf("%s: lost with %v after %d attaches, want %v once after %d",
					s.name, lost, s.attaches, s.want, attaches)
			}
			_, err := tiers.Do(t.Context(), c, tiers.Txn{Session: id,
				Ops: []tiers.Op{create("/x-", tiers.EphemeralSequential)}})
			if (err == nil) != (s.want == nil) {
				t.Errorf("%s: create = %v, want success only in a session that has moved", s.name, err)
			}
		}
	})
}

// A session may own ephemeral znodes from its first request to create one.
func TestFailoverRanksSessionsByTheirWrites(t *testing.T) {
	ephemeral, persistent := create("/e-", tiers.EphemeralSequential), create("/p-", tiers.PersistentSequential)
	cases := []struct {
		name  string
		txns  [][]tiers.Op
		first bool
	}{
		{"persistent create", [][]tiers.Op{{persistent}}, false},
		{"ephemeral, then persistent", [][]tiers.Op{{ephemeral}, {persistent}}, true},
		{"ephemeral inside a transaction", [][]tiers.Op{{persistent, ephemeral, persistent}}, true},
	}
	for name, replicated := range map[string]bool{"replicated tree": true, "eventual route": false} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				contract := memtier.Full
				contract.ReplicatedZxids = replicated
				h := newTestCluster(t, 1, memtier.Options{Contract: contract})
				c := h.client()
				leases := openSessions(t, c, 8*len(cases))
				for i, l := range leases {
					for _, ops := range cases[i%len(cases)].txns {
						if _, err := tiers.Do(t.Context(), c, tiers.Txn{Session: l.ID, Ops: ops}); err != nil {
							t.Fatal(err)
						}
					}
				}
				h.failOver(c)
				c.sessions.mu.Lock()
				defer c.sessions.mu.Unlock()
				var order []uint64 // attachments have the numbers of their requests
				for _, l := range leases {
					order = append(order, c.sessions.byID[l.ID].attachment)
				}
				sorted := slices.Sorted(slices.Values(order))
				for i, n := range order {
					if x := cases[i%len(cases)]; (n < sorted[16]) != x.first {
						t.Errorf("%s: moved among the first = %t, want %t", x.name, !x.first, x.first)
					}
				}
			})
		})
	}
}
