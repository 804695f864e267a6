package sessions_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// batchEntry is one request of a batch, and its expected result.
type batchEntry struct {
	name       string
	lease      tiers.Lease
	seen       tiers.Zxid
	connection sideband.Connection
	want       error
	local      bool

	holder  holder
	results []timedResult
}

// timeoutOf returns the timeout that the request with the given index asks for.
func timeoutOf(index int) time.Duration { return time.Duration(20+index) * time.Second }

// attachEntries sends the requests, each with its own timeout and client, and checks their results.
func (m *member) attachEntries(g grouping, entries []*batchEntry) {
	t := m.c.t
	t.Helper()
	for _, batch := range g.batches(len(entries)) {
		var requests []sideband.ResumeRequest
		begin := time.Now()
		for _, i := range batch {
			x := entries[i]
			requests = append(requests, sideband.ResumeRequest{
				Seen: x.seen, ID: x.lease.ID, Password: x.lease.Password[:], Timeout: timeoutOf(i),
				Disconnect: x.holder.disconnect, Connection: x.connection,
				Client: sessioninfo.NewRecord(sessioninfo.Description{Tag: x.name}, nil),
				Done: func(r sideband.ResumeResult) {
					x.results = append(x.results, timedResult{r, time.Since(begin)})
				},
			})
		}
		m.AttachAll(t.Context(), requests)
	}
	for i, x := range entries {
		if len(x.results) != 1 {
			t.Fatalf("%s: results = %+v, want one", x.name, x.results)
		}
		r := x.results[0]
		if !errors.Is(r.Err, x.want) || r.Local != x.local {
			t.Errorf("%s: result = %+v, want error %v and Local %t", x.name, r, x.want, x.local)
		}
		if r.Err != nil {
			continue
		}
		if l := r.Lease; l.ID != x.lease.ID || l.Password != x.lease.Password || l.Timeout != timeoutOf(i) {
			t.Errorf("%s: lease = %+v, want session %v with its password and a timeout of %v",
				x.name, l, x.lease.ID, timeoutOf(i))
		}
		if info, _ := m.Hosted(x.lease.ID); info.Tag != x.name || info.Timeout != timeoutOf(i) {
			t.Errorf("%s: Hosted() = %+v, want that tag and a timeout of %v", x.name, info, timeoutOf(i))
		}
	}
}

// expectConnection checks that an agent may reattach a session only for the given connection.
func (m *member) expectConnection(name string, l tiers.Lease, id uint64) {
	t := m.c.t
	t.Helper()
	for _, x := range []struct {
		id   uint64
		want error
	}{{id + 1, sideband.ErrSuperseded}, {id, nil}} {
		ctx := sideband.WithConnection(t.Context(), sideband.Connection{ID: x.id, AsOf: 1})
		if _, err := m.Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {}); !errors.Is(err, x.want) {
			t.Errorf("%s: reattach for connection %d = %v, want %v", name, x.id, err, x.want)
		}
	}
}

func reattaching(id uint64) sideband.Connection { return sideband.Connection{ID: id, AsOf: 3} }

func TestBatchAppliesEachRequestToItsSession(t *testing.T) {
	forEachGrouping(t, func(t *testing.T, c *cluster, g grouping) {
		to, from, third := c.members[0], c.members[1], c.members[2]
		const timeout = 30 * time.Second
		open := func(m *member, connection uint64) tiers.Lease { return m.reconnected(timeout, connection, 100) }
		expired, _ := from.open(minTimeout)
		advance(minTimeout + 2*tick)
		owner, forged, pending := open(from, 31), open(from, 33), open(from, 35)
		from.mustCreate(owner.ID, "/locks/a")
		forged.Password[0]++
		from.strong.hold()
		from.create(pending.ID, "/locks/b")
		ownerHere := open(to, 37)
		to.mustCreate(ownerHere.ID, "/services/a")
		entries := []*batchEntry{
			{name: "reattach", lease: open(from, 11), seen: 100, connection: reattaching(11), local: true},
			{name: "outdated", lease: open(from, 13), seen: 99, connection: reattaching(13),
				want: tiers.ErrUnavailable},
			{name: "wrong password", lease: forged, seen: 100, want: tiers.ErrBadPassword},
			{name: "already here", lease: open(to, 15), connection: reattaching(15), local: true},
			{name: "superseded", lease: open(from, 17), seen: 100, connection: reattaching(11),
				want: sideband.ErrSuperseded},
			{name: "lock holder", lease: owner, seen: 100, connection: reattaching(31)},
			{name: "handshake", lease: open(from, 19), seen: 100, connection: sideband.Connection{ID: 21},
				local: true},
			{name: "expired", lease: expired, want: tiers.ErrSessionExpired},
			{name: "superseded here", lease: open(to, 23), connection: reattaching(15),
				want: sideband.ErrSuperseded},
			{name: "at a third member", lease: open(third, 25), seen: 100, connection: reattaching(25),
				local: true},
			{name: "being registered", lease: pending, seen: 100, connection: reattaching(35)},
			{name: "registered here", lease: ownerHere, connection: reattaching(37)},
		}
		to.attachEntries(g, entries)
		for _, x := range entries {
			x.holder.expectDisconnect(t, nil)
			_, left := from.Hosted(x.lease.ID)
			if want := x.name == "outdated" || x.name == "superseded" || x.lease == forged; left != want {
				t.Errorf("%s: the previous host has the session = %t, want %t", x.name, left, want)
			}
			if x.want == nil {
				to.expectConnection(x.name, x.lease, x.connection.ID)
				x.holder.expectDisconnect(t, tiers.ErrSessionMoved)
			}
		}
	})
}

func TestBatchMovesEachRegisteredSessionWithItsOwnEntry(t *testing.T) {
	forEachGrouping(t, func(t *testing.T, c *cluster, g grouping) {
		to, from := c.members[0], c.members[1]
		moved := tiers.ErrSessionMoved
		cases := []struct {
			name       string
			rejections []error // of the successive entries
			want       error
		}{
			{"first", nil, nil},
			{"expires meanwhile", []error{tiers.ErrSessionExpired}, tiers.ErrSessionExpired},
			{"replica lags", []error{moved}, nil},
			{"superseded", []error{sideband.ErrSuperseded}, sideband.ErrSuperseded},
			{"unknown outcome", []error{tiers.ErrUnknownOutcome}, tiers.ErrUnavailable},
			{"replica lags twice", []error{moved, moved}, nil},
			{"last", nil, nil},
		}
		var entries []*batchEntry
		var mu sync.Mutex
		submitted := make(map[tiers.SessionID][]tiers.Op) // guarded by mu
		rejections := make(map[tiers.SessionID][]error)
		for i, x := range cases {
			l, _ := from.open(10 * time.Second)
			from.mustCreate(l.ID, fmt.Sprint("/locks/", i))
			rejections[l.ID] = x.rejections
			entries = append(entries, &batchEntry{name: x.name, lease: l, seen: tiers.Zxid(100 + i),
				connection: sideband.Connection{ID: uint64(10 + i), AsOf: tiers.Zxid(i % 3)}, want: x.want})
		}
		to.strong.reject = func(txn *tiers.Txn) error {
			mu.Lock()
			defer mu.Unlock()
			n := len(submitted[txn.Session])
			submitted[txn.Session] = append(submitted[txn.Session], txn.Ops[0])
			if n < len(rejections[txn.Session]) {
				return rejections[txn.Session][n]
			}
			return nil
		}
		to.attachEntries(g, entries)
		for i, x := range entries {
			id := x.lease.ID
			op := submitted[id][0]
			connection, _ := sideband.DecodeConnection(op.Data)
			if op.Timeout != timeoutOf(i) || op.AsOf != x.seen || connection != x.connection {
				t.Errorf("%s: entry = %+v for connection %+v, want Timeout %v, AsOf %d and %+v",
					x.name, op, connection, timeoutOf(i), x.seen, x.connection)
			}
			if _, here := to.Hosted(id); here != (x.want == nil) {
				t.Errorf("%s: the new host has the session = %t, want %t", x.name, here, !here)
			}
			if x.want != nil {
				continue
			}
			if got, want := to.SafeUntil(id), time.Now().Add(timeoutOf(i)); !got.Equal(want) {
				t.Errorf("%s: SafeUntil() = %v, want %v", x.name, got, want)
			}
			// A request that precedes the session's own entry is outdated.
			at, _ := c.hostOf(id)
			_, before := to.Give(id, from.name, at.since-1)
			_, after := to.Give(id, from.name, at.since)
			if before == nil || after != nil {
				t.Errorf("%s: Give() as of before and after the move = %v and %v, want an error and nil",
					x.name, before, after)
			}
		}
	})
}

// A lease counts from the submission of the move, and a slow move is not retried with a newer zxid,
// because its client may have resumed elsewhere.
func TestBatchWithSlowCommit(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		to, from, third := c.members[0], c.members[1], c.members[2]
		waiting, _ := from.open(10 * time.Second)
		departed, _ := from.open(10 * time.Second)
		from.mustCreate(waiting.ID, "/locks/a")
		from.mustCreate(departed.ID, "/locks/b")
		release, submitted := to.strong.hold(), time.Now()
		var h *holder
		time.AfterFunc(time.Second, func() {
			_, h, _ = third.attach(departed)
			release()
		})
		results := to.attachAll(waiting, departed)
		wantErr(t, results[0].Err, nil)
		wantErr(t, results[1].Err, tiers.ErrUnavailable)
		h.expectDisconnect(t, nil)
		if got := to.SafeUntil(waiting.ID).Sub(submitted); got != waiting.Timeout {
			t.Errorf("SafeUntil() = submission + %v, want + %v", got, waiting.Timeout)
		}
	})
}

func TestBatchWithoutQuorumDecidesEachSessionSeparately(t *testing.T) {
	forEachGrouping(t, func(t *testing.T, c *cluster, g grouping) {
		to, from := c.members[0], c.members[1]
		open := func(path string) tiers.Lease {
			l := from.reconnected(10*time.Second, 5, 0)
			if path != "" {
				from.mustCreate(l.ID, path)
			}
			return l
		}
		entries := []*batchEntry{
			{name: "lock holder", lease: open("/locks/a"), want: tiers.ErrUnavailable},
			{name: "registration", lease: open("/services/a")},
			{name: "unknown, and ahead", lease: open(""), seen: 100, want: tiers.ErrUnavailable},
			{name: "superseded registration", lease: open("/services/b"), connection: reattaching(7),
				want: sideband.ErrSuperseded},
			{name: "unknown, and moved by an agent", lease: open(""), seen: 100, connection: reattaching(5)},
			{name: "second lock holder", lease: open("/locks/b"), want: tiers.ErrUnavailable},
			{name: "second registration", lease: open("/services/c"), seen: 100},
		}
		synctest.Wait()
		from.strong.setReadOnly(true)
		to.strong.setReadOnly(true)
		to.attachEntries(g, entries)
		for _, x := range entries {
			if _, left := from.Hosted(x.lease.ID); left != (x.want != nil) {
				t.Errorf("%s: the previous host has the session = %t, want %t", x.name, left, !left)
			}
		}
	})
}

func TestBatchWaitsForSilentMemberOnlyWhereItMatters(t *testing.T) {
	forEachGrouping(t, func(t *testing.T, c *cluster, g grouping) {
		to, from, silent := c.members[0], c.members[1], c.members[2]
		open := func(m *member) tiers.Lease { return m.reconnected(maxTimeout, 5, 0) }
		entries := []*batchEntry{
			{name: "handed over", lease: open(from), local: true},
			{name: "at the silent member", lease: open(silent), want: tiers.ErrUnavailable},
			{name: "superseded", lease: open(from), connection: reattaching(7), want: sideband.ErrSuperseded},
			{name: "already here", lease: open(to), local: true},
		}
		c.net.Partition([]string{"10.0.0.1", "10.0.0.2"}, []string{"10.0.0.3"})
		to.attachEntries(g, entries)
		for i, x := range entries {
			if took := x.results[0].took; (took > 0) != (i == 1) || took > time.Second {
				t.Errorf("%s: the attach took %v, want only the silent member's session to wait, for 1s",
					x.name, took)
			}
		}
	})
}

func TestLateHandoverKeepsEachSessionForItsClient(t *testing.T) {
	forEachGrouping(t, func(t *testing.T, c *cluster, g grouping) {
		to, from := c.members[0], c.members[1]
		var entries []*batchEntry
		for i := range 4 {
			id := uint64(10 * (i + 1))
			entries = append(entries, &batchEntry{
				name: fmt.Sprint("session ", i), lease: from.reconnected(time.Duration(30+i)*time.Second, id, 0),
				connection: reattaching(id), want: tiers.ErrUnavailable,
			})
		}
		superseded := entries[1]
		superseded.connection = reattaching(7)
		warm, _ := from.open(maxTimeout)
		to.mustAttach(warm) // connects the members
		c.net.SetDelay(600*time.Millisecond, 600*time.Millisecond)
		to.attachEntries(g, entries)
		advance(time.Second)
		for _, x := range entries {
			info, here := to.Hosted(x.lease.ID)
			if here != (x != superseded) {
				t.Errorf("%s: the new host has the session = %t, want %t", x.name, here, !here)
			} else if here {
				if info.Timeout != x.lease.Timeout || !to.eventual.has(x.lease.ID) {
					t.Errorf("%s: timeout = %v and open in the eventual tier = %t, want %v and true",
						x.name, info.Timeout, to.eventual.has(x.lease.ID), x.lease.Timeout)
				}
				to.Touch(x.lease.ID)
				if !slices.Contains(to.eventual.touched, x.lease.ID) {
					t.Errorf("%s: Touch did not reach the eventual tier", x.name)
				}
				to.expectConnection(x.name, x.lease, x.connection.ID)
			}
		}
	})
}
