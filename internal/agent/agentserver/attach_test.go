package agentserver

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// scriptedTable is a session table whose attaches wait until the test completes them.
type scriptedTable struct {
	tiers.SafeSessions // nil, so that unexpected calls panic

	start    time.Time
	mu       sync.Mutex
	waiting  map[tiers.SessionID]sideband.ResumeRequest // guarded by mu
	detached []tiers.Lease                              // guarded by mu
}

func (s *scriptedTable) add(r sideband.ResumeRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[r.ID] = r
}

func (s *scriptedTable) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	return s.AttachSeen(ctx, 0, id, password, timeout, cut)
}

func (s *scriptedTable) AttachSeen(
	ctx context.Context, seen tiers.Zxid, id tiers.SessionID, password []byte,
	timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	result := make(chan sideband.ResumeResult, 1)
	s.add(sideband.ResumeRequest{
		Seen: seen, ID: id, Password: password, Timeout: timeout, Disconnect: cut,
		Connection: sideband.ConnectionOf(ctx), Client: sessioninfo.RecordOf(ctx),
		Done: func(r sideband.ResumeResult) { result <- r },
	})
	r := <-result
	return r.Lease, r.Err
}

// SafeUntil reports a lease of as many seconds as the session's ID.
func (s *scriptedTable) SafeUntil(id tiers.SessionID) time.Time {
	return s.start.Add(time.Duration(id) * time.Second)
}

func (s *scriptedTable) Detach(l tiers.Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.detached = append(s.detached, l)
}

// Close returns the lease's Grip as the zxid.
func (s *scriptedTable) Close(_ context.Context, l tiers.Lease) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{Zxid: tiers.Zxid(l.Grip)}, nil)
}

// batchingTable adds sideband.BatchResumer.
type batchingTable struct{ *scriptedTable }

func (s batchingTable) AttachAll(_ context.Context, requests []sideband.ResumeRequest) {
	for _, r := range requests {
		s.add(r)
	}
}

// scriptedAgent sends frames to a member's agentConn.
type scriptedAgent struct {
	t        *testing.T
	table    *scriptedTable
	batching bool
	ac       *agentConn
	conn     net.Conn
	frames   chan protocol.Frame
}

// withScriptedAgent runs f with a table that resumes batches, and with one that cannot. It then
// checks that the closed connection has released its quota.
func withScriptedAgent(t *testing.T, f func(*testing.T, *scriptedAgent)) {
	for name, batching := range map[string]bool{"batches": true, "single attaches": false} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				table := &scriptedTable{start: time.Now(), waiting: make(map[tiers.SessionID]sideband.ResumeRequest)}
				s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{
					Sessions: table, Tier: scriptedThrottler{dropped: make(chan tiers.SessionID, 10)},
				}}
				if batching {
					s.cfg.Sessions = batchingTable{table}
				}
				here, there := net.Pipe()
				a := &scriptedAgent{
					t: t, table: table, batching: batching, conn: here, frames: make(chan protocol.Frame, 100),
					ac: newAgentConn(s, protocol.NewLink(there, protocol.ClientBuffer), Agent{}, new(quota)),
				}
				var work sync.WaitGroup
				work.Go(func() { a.ac.run() })
				work.Go(func() {
					for in := protocol.NewLink(here, protocol.ClientBuffer); ; {
						frame, err := in.Read()
						if err != nil {
							return
						}
						a.frames <- frame
					}
				})
				defer func() {
					here.Close()
					a.ac.link.Fail(net.ErrClosed) // its reader may be waiting for quota
					for ids := a.waiting(); len(ids) > 0; ids = a.waiting() {
						a.request(ids[0]).Done(sideband.ResumeResult{Err: tiers.ErrClosed})
					}
					work.Wait()
					if q := a.ac.quota; q.requests != 0 || q.bytes != 0 || q.sessions != 0 {
						t.Errorf("quota after closing = %+v, want all counters zero", q)
					}
				}()
				f(t, a)
			})
		})
	}
}

// attachOf returns a request whose fields all depend on the session's ID.
func attachOf(id int64) *protocol.Attach {
	return &protocol.Attach{
		Session: id, Password: fmt.Append(nil, "password ", id), Timeout: 100 + id, Seen: 200 + id,
		Counts: id%2 == 1, Connection: uint64(300 + id), ConnectedAt: 400 + id,
		Client: protocol.ClientClaim{Address: fmt.Sprint("client ", id)},
	}
}

func leaseOf(id tiers.SessionID) tiers.Lease {
	return tiers.Lease{ID: id, Password: [16]byte{byte(id)}, Timeout: time.Duration(500 + id), Grip: uint64(id)}
}

// numberOf returns the number of the request that attaches a session.
func numberOf(id tiers.SessionID) uint64 { return uint64(1000 + id) }

func (a *scriptedAgent) encode(kind protocol.Kind, number uint64, record any) []byte {
	body, err := wire.Marshal(record)
	if err != nil {
		a.t.Fatal(err)
	}
	b := binary.BigEndian.AppendUint32(nil, uint32(protocol.HeaderSize+len(body)))
	return append(binary.BigEndian.AppendUint64(append(b, byte(kind)), number), body...)
}

// attaches returns the frames that attach the sessions 1 to n.
func (a *scriptedAgent) attaches(n tiers.SessionID) (b []byte) {
	for id := tiers.SessionID(1); id <= n; id++ {
		b = append(b, a.encode(protocol.KindAttach, numberOf(id), attachOf(int64(id)))...)
	}
	return b
}

// send writes the frames at once.
func (a *scriptedAgent) send(frames ...[]byte) {
	go a.conn.Write(slices.Concat(frames...))
	synctest.Wait()
}

// waiting returns the sessions whose requests the table has received.
func (a *scriptedAgent) waiting() (ids []tiers.SessionID) {
	synctest.Wait()
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	for id := range a.table.waiting {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func (a *scriptedAgent) expectWaiting(want ...tiers.SessionID) {
	a.t.Helper()
	if got := a.waiting(); !slices.Equal(got, want) {
		a.t.Fatalf("the table has requests for the sessions %v, want %v", got, want)
	}
}

// request removes a request from the table. The caller must complete it.
func (a *scriptedAgent) request(id tiers.SessionID) sideband.ResumeRequest {
	a.t.Helper()
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	r, found := a.table.waiting[id]
	if !found {
		a.t.Fatalf("the table has no request for session %v, want one", id)
	}
	delete(a.table.waiting, id)
	return r
}

// receive decodes the next frame, which must have the given kind and number.
func (a *scriptedAgent) receive(kind protocol.Kind, number uint64, record any) {
	a.t.Helper()
	select {
	case f := <-a.frames:
		if err := wire.Unmarshal(f.Body, record); err != nil || f.Kind != kind || f.Number != number {
			a.t.Fatalf("frame = %+v, %v; want kind %d and number %d", f, err, kind, number)
		}
	case <-time.After(time.Second):
		a.t.Fatalf("received no frame, want kind %d and number %d", kind, number)
	}
}

func (a *scriptedAgent) response(id tiers.SessionID) (r protocol.AttachResponse) {
	a.t.Helper()
	a.receive(protocol.KindResponse, numberOf(id), &r)
	return r
}

func TestAttachesKeepTheirFieldsAndResults(t *testing.T) {
	withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
		a.send(a.attaches(6))
		a.expectWaiting(1, 2, 3, 4, 5, 6)
		<-time.After(500 * time.Millisecond) // leases count from the arrival of the request
		for _, x := range []struct {
			id    tiers.SessionID
			local bool
			err   error
		}{
			{id: 4, local: true}, {id: 6, err: tiers.ErrSessionExpired}, {id: 1},
			{id: 5, err: tiers.ErrUnavailable}, {id: 3, local: true}, {id: 2, err: tiers.ErrSessionMoved},
		} {
			r, q, l := a.request(x.id), attachOf(int64(x.id)), leaseOf(x.id)
			client, _ := r.Client.Get()
			if int64(r.Seen) != q.Seen || string(r.Password) != string(q.Password) ||
				int64(r.Timeout) != q.Timeout || r.Connection.ID != q.Connection ||
				int64(r.Connection.AsOf) != q.ConnectedAt || client.Client != q.Client.Address {
				t.Errorf("request = %+v for client %q, want the fields of %+v", r, client.Client, q)
			}
			if x.err != nil {
				l = tiers.Lease{}
			}
			r.Done(sideband.ResumeResult{Lease: l, Local: x.local, Err: x.err})
			got := a.response(x.id)
			if err := got.Err.Decode(); !errors.Is(err, x.err) {
				t.Errorf("session %v: error = %v, want %v", x.id, err, x.err)
			}
			if held := a.ac.checkSession(x.id) == nil; held != (x.err == nil) {
				t.Errorf("session %v: the agent may use it = %t, want %t", x.id, held, !held)
			}
			if x.err != nil {
				continue
			}
			if got.Session != int64(l.ID) || string(got.Password) != string(l.Password[:]) ||
				got.Timeout != int64(l.Timeout) {
				t.Errorf("response = %+v, want the fields of %+v", got, l)
			}
			if want := x.local && a.batching; got.Local != want {
				t.Errorf("session %v: Local = %t, want %t", x.id, got.Local, want)
			}
			want := protocol.LeaseReport{
				Owns: true, For: int64(x.id) * int64(time.Second), Certainty: protocol.CertaintyKnown,
			}
			if got.Safe != want {
				t.Errorf("session %v: lease report = %+v, want %+v", x.id, got.Safe, want)
			}
		}
		synctest.Wait()
		if a.ac.counted != 2 {
			t.Errorf("%d sessions are subject to rate limits, want sessions 1 and 3", a.ac.counted)
		}
	})
}

// An agent ignores the loss of an attachment that it does not know yet.
func TestLossOfSessionFollowsItsAttachResponse(t *testing.T) {
	withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
		a.send(a.attaches(3))
		early, late, kept := a.request(1), a.request(2), a.request(3)
		expectLoss := func(id tiers.SessionID, want error) {
			var cause protocol.Failure
			a.receive(protocol.KindSessionLost, numberOf(id), &cause)
			if err := cause.Decode(); !errors.Is(err, want) {
				t.Errorf("session %v was lost with %v, want %v", id, err, want)
			}
			if a.ac.checkSession(id) == nil {
				t.Errorf("the agent may use the lost session %v, want an error", id)
			}
		}
		early.Disconnect(tiers.ErrSessionMoved)
		for _, r := range []sideband.ResumeRequest{kept, late, early} {
			r.Done(sideband.ResumeResult{Lease: leaseOf(r.ID)})
			a.response(r.ID)
		}
		expectLoss(1, tiers.ErrSessionMoved)
		late.Disconnect(tiers.ErrSessionExpired)
		expectLoss(2, tiers.ErrSessionExpired)
		if err := a.ac.checkSession(3); err != nil {
			t.Errorf("use of the remaining session = %v, want nil", err)
		}
	})
}

func TestAttachThatOutlastsItsConnectionIsDetached(t *testing.T) {
	withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
		a.send(a.attaches(3))
		a.request(1).Done(sideband.ResumeResult{Lease: leaseOf(1)})
		a.response(1)
		a.conn.Close()
		synctest.Wait()
		a.request(2).Done(sideband.ResumeResult{Err: tiers.ErrUnavailable})
		a.request(3).Done(sideband.ResumeResult{Lease: leaseOf(3)})
		synctest.Wait()
		if got, want := a.table.detached, []tiers.Lease{leaseOf(1), leaseOf(3)}; !slices.Equal(got, want) {
			t.Errorf("detached leases = %+v, want %+v", got, want)
		}
	})
}

func TestBatchStartsBeforeReaderWaits(t *testing.T) {
	next := map[string]func(*scriptedAgent) []byte{
		"for the rest of a frame": func(a *scriptedAgent) []byte {
			return a.encode(protocol.KindAttach, 1, attachOf(9))[:20]
		},
		"for the quota of an attach": func(a *scriptedAgent) []byte {
			return a.encode(protocol.KindAttach, 1, attachOf(9))
		},
		"for the quota of another request": func(a *scriptedAgent) []byte {
			return a.encode(protocol.KindClose, 1, &protocol.CloseSession{Lease: *attachOf(9)})
		},
	}
	for name, frame := range next {
		t.Run(name, func(t *testing.T) {
			withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
				const others = maxRequests - 2
				addRequests := func(n int) {
					a.ac.quota.mu.Lock()
					defer a.ac.quota.mu.Unlock()
					a.ac.quota.requests += n
				}
				addRequests(others)
				defer addRequests(-others)
				a.send(a.attaches(2), frame(a))
				a.expectWaiting(1, 2)
				a.request(1).Done(sideband.ResumeResult{Err: tiers.ErrSessionExpired})
				if name != "for the rest of a frame" {
					a.expectWaiting(2, 9)
				}
			})
		})
	}
}

func TestSessionQuotaRejectsOnlyExcessOfBatch(t *testing.T) {
	withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
		const others = maxSessions - 2
		addSessions := func(n int) {
			a.ac.quota.mu.Lock()
			defer a.ac.quota.mu.Unlock()
			a.ac.quota.sessions += n
		}
		addSessions(others)
		defer addSessions(-others)
		a.send(a.attaches(3))
		a.expectWaiting(1, 2)
		got := a.response(3)
		if err := got.Err.Decode(); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("attach above the quota = %v, want ErrUnavailable", err)
		}
	})
}

func TestInvalidRequestEndsBatchThatPrecedesIt(t *testing.T) {
	withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
		a.send(a.attaches(2), a.encode(protocol.KindAttach, 1, "text"))
		if a.ac.link.Err() == nil {
			t.Error("the connection is open after a malformed request, want it closed")
		}
	})
}

// An agent closes a session that it has not attached here if the close follows a failover.
func TestCloseAttachesItsSessionFirst(t *testing.T) {
	withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
		for id, failure := range map[tiers.SessionID]error{1: nil, 2: tiers.ErrSessionMoved} {
			q := attachOf(int64(id))
			a.send(a.encode(protocol.KindClose, 7, &protocol.CloseSession{Attachment: 5, Lease: *q}))
			r := a.request(id)
			if string(r.Password) != string(q.Password) || r.Connection.ID != q.Connection {
				t.Errorf("request = %+v, want the fields of %+v", r, q)
			}
			r.Done(sideband.ResumeResult{Lease: leaseOf(id), Err: failure})
			var response protocol.Response
			a.receive(protocol.KindResponse, 7, &response)
			if got, err := response.Decode(); !errors.Is(err, failure) || err == nil && got.Zxid != tiers.Zxid(id) {
				t.Errorf("close of session %v = %+v, %v; want its receipt, or the error %v", id, got, err, failure)
			}
		}
	})
}

// scriptedThrottler rejects new sessions, and records whose delayed writes it was told to drop.
type scriptedThrottler struct {
	tiers.Tier
	dropped chan tiers.SessionID
}

func (scriptedThrottler) Throttles() bool           { return true }
func (scriptedThrottler) Enter() (func(), error)    { return func() {}, tiers.ErrUnavailable }
func (scriptedThrottler) LetGo(tiers.SessionID)     {}
func (s scriptedThrottler) Drop(id tiers.SessionID) { s.dropped <- id }

func TestRateLimitsApplyToNewSessionsAndEndWithLostOnes(t *testing.T) {
	withScriptedAgent(t, func(t *testing.T, a *scriptedAgent) {
		dropped := a.ac.tier.(scriptedThrottler).dropped
		a.send(a.encode(protocol.KindOpen, numberOf(0), &protocol.Attach{Counts: true}))
		if got := a.response(0); !errors.Is(got.Err.Decode(), tiers.ErrUnavailable) {
			t.Errorf("open = %v, want the error of the rate limit", got.Err.Decode())
		}
		var holders []sideband.ResumeRequest
		for number := range uint64(2) {
			a.send(a.encode(protocol.KindAttach, number+1, attachOf(1)))
			r := a.request(1)
			r.Done(sideband.ResumeResult{Lease: leaseOf(1)})
			a.receive(protocol.KindResponse, number+1, new(protocol.AttachResponse))
			holders = append(holders, r)
		}
		synctest.Wait()
		for want, r := range holders { // only the loss of the second leaves the session without a holder
			r.Disconnect(tiers.ErrSessionMoved)
			if len(dropped) != want {
				t.Errorf("delayed writes were dropped %d times after loss %d, want %d", len(dropped), want+1, want)
			}
		}
	})
}
