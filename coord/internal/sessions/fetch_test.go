package sessions_test

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// timedResult is the result of one request of a batch, and how long it took.
type timedResult struct {
	sideband.ResumeResult
	took time.Duration
}

// attachAll resumes the sessions in one batch.
func (m *member) attachAll(leases ...tiers.Lease) []timedResult {
	begin := time.Now()
	results, requests := make([]timedResult, len(leases)), make([]sideband.ResumeRequest, len(leases))
	for i, l := range leases {
		requests[i] = sideband.ResumeRequest{
			ID: l.ID, Password: l.Password[:], Timeout: l.Timeout, Disconnect: func(error) {},
			Done: func(r sideband.ResumeResult) { results[i] = timedResult{r, time.Since(begin)} },
		}
	}
	m.AttachAll(m.c.t.Context(), requests)
	return results
}

// replacePeerServer stops the member's peer server, and returns the listener for another.
func (m *member) replacePeerServer() net.Listener {
	t := m.c.t
	if err := errors.Join(m.peers.Close(), m.port.Close()); err != nil {
		t.Fatal(err)
	}
	port, err := peernet.Open(m.c.net.Host(m.ip()), m.addr(), peernet.Options{})
	if err != nil {
		t.Fatal(err)
	}
	m.port = port
	return port.Listener(peernet.Sessions)
}

// serveOnlyHandovers replaces the member's peer server, and returns the count of its calls.
func (m *member) serveOnlyHandovers() (calls *atomic.Int64, stop func() error) {
	calls = new(atomic.Int64)
	s := sessions.ServeHandoversForTest(m.replacePeerServer(), m.Manager, calls)
	return calls, s.Close
}

func TestBatchSharesCatchUpAndQueries(t *testing.T) {
	const count = 1100 // more than an agent's connection buffers
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		from, to := c.members[0], c.members[1]
		queries, stop := from.serveOnlyHandovers()
		defer stop()
		leases := make([]tiers.Lease, count)
		for i := range leases {
			leases[i], _ = from.open(10 * time.Second)
		}
		for i, r := range to.attachAll(leases...) {
			if r.Err != nil || r.Lease.ID != leases[i].ID {
				t.Fatalf("result %d = %+v, want session %v", i, r, leases[i].ID)
			}
		}
		if left, _ := from.Stats(); left != 0 {
			t.Errorf("the previous host has %d sessions, want 0", left)
		}
		if n := to.strong.catchUps.Load(); n != 1 {
			t.Errorf("the new host caught up %d times, want 1", n)
		}
		if n := queries.Load(); n != 1 {
			t.Errorf("the previous host handled %d queries, want 1", n)
		}
	})
}

func TestBatchDecidesEachSessionSeparately(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		from, to, crashed := c.members[0], c.members[1], c.members[2]
		open := func(m *member) tiers.Lease {
			l, _ := m.open(10 * time.Second)
			return l
		}
		local, here, orphan := open(from), open(to), open(crashed)
		holder, instance, expired, forged := open(from), open(from), open(from), open(from)
		from.mustCreate(holder.ID, "/locks/a")
		from.mustCreate(instance.ID, "/services/a")
		from.mustCreate(expired.ID, "/locks/b")
		synctest.Wait()
		c.expire(expired.ID)
		forged.Password[0]++
		crashed.crash()
		cases := []struct {
			name  string
			lease tiers.Lease
			local bool
			err   error
		}{
			{"local", local, true, nil},
			{"local, again", local, true, nil},
			{"already here", here, true, nil},
			{"host has crashed", orphan, true, nil},
			{"lock holder", holder, false, nil},
			{"registration", instance, false, nil},
			{"expired", expired, false, tiers.ErrSessionExpired},
			{"wrong password", forged, false, tiers.ErrBadPassword},
		}
		var leases []tiers.Lease
		for _, x := range cases {
			leases = append(leases, x.lease)
		}
		for i, r := range to.attachAll(leases...) {
			if x := cases[i]; !errors.Is(r.Err, x.err) || r.Local != x.local {
				t.Errorf("%s: result = %+v, want error %v and Local %v", x.name, r, x.err, x.local)
			}
		}
		if hosted, _ := to.Stats(); hosted != 5 {
			t.Errorf("the new host has %d sessions, want 5", hosted)
		}
	})
}

func TestBatchDoesNotWaitForItsSlowestSession(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		from, to, silent := c.members[0], c.members[1], c.members[2]
		stuck, _ := silent.open(10 * time.Second)
		holder, _ := from.open(10 * time.Second)
		local, _ := from.open(10 * time.Second)
		from.mustCreate(holder.ID, "/locks/a")
		c.net.Partition([]string{"10.0.0.1", "10.0.0.2"}, []string{"10.0.0.3"})
		results := to.attachAll(stuck, holder, local)
		wantErr(t, results[0].Err, tiers.ErrUnavailable)
		for _, r := range results[1:] {
			if r.Err != nil || r.took >= results[0].took {
				t.Errorf("result = %+v, want success in less than %v", r, results[0].took)
			}
		}
	})
}

// The previous host has dropped the sessions, so the new one must keep them for the next attempt.
func TestBatchKeepsSessionsThatAreHandedOverLate(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		from, to := c.members[0], c.members[1]
		first, _ := from.open(30 * time.Second)
		second, _ := from.open(30 * time.Second)
		c.net.SetDelay(600*time.Millisecond, 600*time.Millisecond)
		for _, r := range to.attachAll(first, second) {
			wantErr(t, r.Err, tiers.ErrUnavailable)
		}
		<-time.After(10 * time.Second)
		if hosted, _ := to.Stats(); hosted != 2 {
			t.Errorf("the new host has %d sessions, want 2", hosted)
		}
	})
}

func TestConcurrentBatchesTakeTurns(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		from, to := c.members[0], c.members[1]
		leases := make([]tiers.Lease, 20)
		for i := range leases {
			leases[i], _ = from.open(10 * time.Second)
			if i%2 == 0 {
				from.mustCreate(leases[i].ID, fmt.Sprint("/locks/", i))
			}
		}
		var active, overlaps atomic.Int32
		to.eventual.beforeOpen = func() {
			if active.Add(1) > 1 {
				overlaps.Add(1)
			}
			<-time.After(time.Millisecond) // the CPU is busy
			active.Add(-1)
		}
		var clients sync.WaitGroup
		for _, l := range leases {
			clients.Go(func() {
				if err := to.attachAll(l)[0].Err; err != nil {
					t.Errorf("attach session %v: %v", l.ID, err)
				}
			})
		}
		clients.Wait()
		if n := overlaps.Load(); n > 0 {
			t.Errorf("%d attaches used the eventual tier concurrently with another, want 0", n)
		}
	})
}

// A client gives up on a busy member and resumes at another. The busy member still installs the
// session. That copy times out, which must not end the session.
func TestAbandonedAttachDoesNotEndSession(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		home, busy, host := c.members[0], c.members[1], c.members[2]
		other, _ := busy.open(40 * time.Second)
		busy.mustCreate(other.ID, "/services/a")
		l, _ := home.open(10 * time.Second)
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		go busy.attachAll(l)
		<-time.After(time.Millisecond)
		busy.eventual.beforeOpen = func() { <-time.After(3 * time.Second) }
		go busy.attachAll(other)
		<-time.After(2 * time.Second)
		host.mustAttach(l)
		for range 30 {
			host.Touch(l.ID)
			<-time.After(time.Second)
		}
		host.crash()
		if _, _, err := home.attach(l); err != nil {
			t.Errorf("attach after the host's crash = %v, want success", err)
		}
	})
}

// The previous host's response reaches a member after its client has resumed at another. The copy
// that it installs times out, which must not end the session.
func TestLateHandoverDoesNotEndSession(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		home, slow, host := c.members[0], c.members[1], c.members[2]
		other, _ := home.open(40 * time.Second)
		slow.mustAttach(other) // connects the members before the delay begins
		l, _ := home.open(10 * time.Second)
		c.net.SetDelay(600*time.Millisecond, 600*time.Millisecond)
		wantErr(t, slow.attachAll(l)[0].Err, tiers.ErrUnavailable)
		c.net.SetDelay(0, 0)
		host.mustAttach(l)
		<-time.After(time.Second)
		if hosted, _ := slow.Stats(); hosted != 2 {
			t.Fatalf("the slow member has %d sessions, want 2 with the copy", hosted)
		}
		for range 30 {
			host.Touch(l.ID)
			<-time.After(time.Second)
		}
		host.crash()
		if _, _, err := home.attach(l); err != nil {
			t.Errorf("attach after the host's crash = %v, want success", err)
		}
	})
}
