package agentserver

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const leaseTimeout = 10 * time.Second

// leaseTable is a session table whose leases the test sets.
type leaseTable struct {
	tiers.SafeSessions
	until   sync.Map // time.Time by tiers.SessionID
	renewed notify.Signal
	touches atomic.Int32
}

func (l *leaseTable) Touch(tiers.SessionID)         { l.touches.Add(1) }
func (*leaseTable) Detach(tiers.Lease)              {}
func (*leaseTable) WritesStalledFor() time.Duration { return time.Minute }

func (l *leaseTable) SafeUntil(id tiers.SessionID) time.Time {
	until, _ := l.until.Load(id)
	return until.(time.Time)
}

type notifyingTable struct{ *leaseTable }

func (n notifyingTable) Renewals() chan struct{} { return n.renewed }

// sendHeartbeat sends a heartbeat for sessions whose leases are 1 ns short of a renewal.
func sendHeartbeat(r *manualAgent, table *leaseTable, ids ...tiers.SessionID) {
	for _, id := range ids {
		r.last++
		r.ac.addAttachment(r.last, attachment{ID: id, Timeout: leaseTimeout})
		table.until.Store(id, time.Now().Add(leaseTimeout-1))
	}
	r.link.Send(protocol.Message{Kind: protocol.KindTouch, Body: func() []any { return []any{ids} }})
	synctest.Wait()
}

func TestHeartbeatResponseWaitsForEveryLease(t *testing.T) {
	const early, late = 13 * time.Millisecond, 77 * time.Millisecond
	for name, c := range map[string]struct {
		second string // what happens to the second session, after the first has been renewed
		polled bool
		want   time.Duration
	}{
		"renewed":                {second: "renewed", want: late},
		"renewed without signal": {second: "renewed", polled: true, want: 8 * renewalPoll},
		"ended":                  {second: "ended", want: early + maxRenewalCheck},
		"unconfirmed":            {want: renewalTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				table := &leaseTable{renewed: notify.NewSignal()}
				s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{Sessions: table}}
				if !c.polled {
					s.cfg.Sessions = notifyingTable{table}
				}
				r, other := connectAgent(t, s), connectAgent(t, s)
				for range 2 { // the queue is empty between the rounds
					start, wantSecond := time.Now(), leaseTimeout-1
					renew := func(id tiers.SessionID) {
						table.until.Store(id, start.Add(leaseTimeout))
						table.renewed.Set()
					}
					sendHeartbeat(other, table, 3) // never renewed, and must delay no other response
					sendHeartbeat(r, table, 1, 2)
					time.AfterFunc(early, func() { renew(1) })
					switch c.second {
					case "renewed":
						wantSecond = leaseTimeout
						time.AfterFunc(late, func() { renew(2) })
					case "ended":
						wantSecond = 0
						time.AfterFunc(late, func() { table.until.Store(tiers.SessionID(2), lease.Unknown()) })
					}

					var got protocol.TouchResponse
					f, err := r.link.Read()
					if err == nil {
						err = wire.Unmarshal(f.Body, &got)
					}
					if err != nil || len(got.Safe) != 2 || got.Stalled != int64(time.Minute) {
						t.Fatalf("response = %+v, %v, want two reports and the table's stall", got, err)
					}
					if took := time.Since(start); took != c.want {
						t.Errorf("the response took %v, want %v", took, c.want)
					}
					if got.Safe[0].For != int64(leaseTimeout) || got.Safe[1].For != int64(wantSecond) {
						t.Errorf("reports = %+v, want leases of %v and %v", got.Safe, leaseTimeout, wantSecond)
					}
					if unknown := got.Safe[1].Certainty == protocol.CertaintyUnknown; unknown != (c.second == "ended") {
						t.Errorf("second report = %+v, want it unknown only if the session has ended", got.Safe[1])
					}
					s.work.Wait()
				}
			})
		})
	}
}

func TestWaitingHeartbeatHoldsQuotaUntilItsConnectionCloses(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		table := &leaseTable{renewed: notify.NewSignal()}
		s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{Sessions: notifyingTable{table}}}
		r := connectAgent(t, s)
		sendHeartbeat(r, table, 1)
		if got := r.ac.quota.requests; got != 1 {
			t.Errorf("requests in flight = %d, want 1", got)
		}
		r.link.Fail(net.ErrClosed)
		time.Sleep(maxRenewalCheck)
		synctest.Wait()
		if q := r.ac.quota; q.requests != 0 || q.bytes != 0 {
			t.Errorf("quota after closing = %d requests of %d bytes, want none", q.requests, q.bytes)
		}
	})
}

func TestHeartbeatRenewsOnlyTheAgentsOwnSessions(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		table := new(leaseTable)
		r := connectAgent(t, &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{Sessions: table}})
		r.ac.addAttachment(1, attachment{ID: 1, Timeout: leaseTimeout})
		table.until.Store(tiers.SessionID(1), time.Time{}) // it owns no znode
		start := time.Now()
		r.link.Send(protocol.Message{Kind: protocol.KindTouch, Body: func() []any { return []any{[]int64{1, 2}} }})
		if _, err := r.link.Read(); err != nil || time.Since(start) != 0 {
			t.Errorf("Read() = %v after %v, want an immediate response", err, time.Since(start))
		}
		if got := table.touches.Load(); got != 1 {
			t.Errorf("the table has received %d heartbeats, want 1", got)
		}
	})
}
