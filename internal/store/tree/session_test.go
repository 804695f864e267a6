package tree

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

var openSessionOp = tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second}

func TestSessionOpensMovesAndExpires(t *testing.T) {
	d := newDriver(t)
	if _, err := d.do(7, createWithPath("/e", tiers.Ephemeral)); !errors.Is(err,
		tiers.ErrSessionExpired) {
		t.Errorf("ephemeral create without a session = %v, want ErrSessionExpired", err)
	}
	var ended []tiers.SessionID
	d.OnSessionEnd(func(id tiers.SessionID) { ended = append(ended, id) })
	d.must(7, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second})
	d.must(7, createWithPath("/e", tiers.Ephemeral))
	d.must(7, createWithPath("/f", tiers.Ephemeral))
	if _, err := d.do(7, createWithPath("/e/child", 0)); !errors.Is(err, tiers.ErrEphemeral) {
		t.Errorf("create under an ephemeral znode = %v, want ErrEphemeral", err)
	}
	first, _ := d.Session(7)

	// After the session moves to another member, the first one can no longer write for it.
	other := Origin{2, 1}
	if _, err := d.Apply(1, other, 1, &tiers.Txn{Session: 7,
		Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: time.Second}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.do(7, createWithPath("/g", 0)); !errors.Is(err, tiers.ErrSessionMoved) {
		t.Errorf("write from the previous host = %v, want ErrSessionMoved", err)
	}
	d.Expire(1, []Expiry{{7, first.Since}})
	if _, s := d.Session(7); s != SessionLive {
		t.Errorf("status after an expiry decided before the move = %v, want SessionLive", s)
	}
	z := d.Zxid()
	now, _ := d.Session(7)
	d.Expire(1, []Expiry{{7, now.Since}})
	if _, s := d.Session(7); s != SessionEnded || d.Zxid() != z+1 || len(ended) != 1 {
		t.Errorf("after the expiry: status %v at zxid %v with callbacks %v, want SessionEnded, one commit, one callback",
			s, d.Zxid(), ended)
	}
	if st := d.Stats(); st.Ephemerals != 0 || st.Sessions != 0 {
		t.Errorf("Stats() = %+v, want no sessions or ephemeral znodes", st)
	}
	if _, err := d.do(7, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second}); !errors.Is(err,
		tiers.ErrSessionExpired) {
		t.Errorf("reopening an expired session = %v, want ErrSessionExpired", err)
	}
	if _, err := d.do(7, createWithPath("/g", 0)); !errors.Is(err, tiers.ErrSessionExpired) {
		t.Errorf("write in an expired session = %v, want ErrSessionExpired", err)
	}
}

// A delayed request to move a session fails if the session has moved since the request's AsOf zxid.
func TestStaleOpenDoesNotMoveSession(t *testing.T) {
	d := newDriver(t)
	d.must(7, openSessionOp)
	came := d.Zxid()
	open := func(from Origin, n uint64, asOf tiers.Zxid) error {
		op := openSessionOp
		op.AsOf = asOf
		_, err := d.Apply(1, from, n, &tiers.Txn{Session: 7, Ops: []tiers.Op{op}})
		return err
	}
	if err := open(Origin{2, 1}, 1, came); err != nil {
		t.Errorf("open as of the last move = %v, want success", err)
	}
	if err := open(Origin{3, 1}, 1, came); !errors.Is(err, tiers.ErrSessionMoved) {
		t.Errorf("open as of a zxid before the last move = %v, want ErrSessionMoved", err)
	}
	if err := open(Origin{2, 1}, 2, came); err != nil {
		t.Errorf("open from the current host = %v, want success", err)
	}
	if err := open(Origin{3, 1}, 2, 0); err != nil {
		t.Errorf("open without AsOf = %v, want success", err)
	}
	if s, _ := d.Session(7); s.Host != (Origin{3, 1}) {
		t.Errorf("Host = %v, want member 3, incarnation 1", s.Host)
	}
}

func TestSessionOpsAreRolledBackWithTheirTxn(t *testing.T) {
	d := newDriver(t)
	var moved, ended []tiers.SessionID
	d.OnSessionMove(func(s SessionInfo) { moved = append(moved, s.ID) })
	d.OnSessionEnd(func(id tiers.SessionID) { ended = append(ended, id) })

	d.must(1, openSessionOp, createWithPath("/e1", tiers.Ephemeral),
		createWithPath("/e2", tiers.Ephemeral))
	if s, status := d.Session(1); status != SessionLive || s.Ephemerals != 2 || s.Since != 1 ||
		s.Timeout != time.Second {
		t.Errorf("Session(1) = %+v, %v; want it live since zxid 1 with 2 ephemerals and a 1s timeout",
			s, status)
	}
	fails := createWithPath("/none/x", 0)
	before, outcomes := snapshotOf(t, d.Tree), d.writes.outcomes.clone()
	for _, ops := range [][]tiers.Op{
		{{Kind: tiers.OpOpenSession, Timeout: time.Hour}, createWithPath("/e3", tiers.Ephemeral),
			fails},
		{createWithPath("/e3", tiers.Ephemeral), {Kind: tiers.OpCloseSession}, openSessionOp},
		{{Kind: tiers.OpCloseSession}, createWithPath("/f", 0)},
		{{Kind: tiers.OpDelete, Path: "/e1", Version: -1}, createWithPath("/e1", tiers.Ephemeral),
			{Kind: tiers.OpDelete, Path: "/e2", Version: -1}, fails},
	} {
		if _, err := d.do(1, ops...); err == nil {
			t.Errorf("Apply(%+v) succeeded, want an error", ops)
		}
	}
	if _, err := d.do(2, openSessionOp, createWithPath("/e3", tiers.Ephemeral), fails); err == nil {
		t.Error("multi with a missing parent succeeded, want an error")
	}
	if _, status := d.Session(2); status != SessionUnknown {
		t.Errorf("status of session 2 after a rollback = %v, want SessionUnknown", status)
	}
	d.writes.origins[1], d.at, d.writes.outcomes = position{1, 1}, 1001, outcomes
	if !bytes.Equal(before, snapshotOf(t, d.Tree)) {
		t.Error("the failed transactions changed the tree")
	}
	if s, _ := d.Session(1); s.Ephemerals != 2 {
		t.Errorf("session 1 has %d ephemerals, want 2", s.Ephemerals)
	}
	d.n = 1
	if len(moved) != 1 || len(ended) != 0 {
		t.Errorf("callbacks: moved = %v, ended = %v; want [1] and none", moved, ended)
	}
	d.must(1, tiers.Op{Kind: tiers.OpCloseSession})
	if st := d.Stats(); st.Ephemerals != 0 || st.Sessions != 0 ||
		!slices.Equal(ended, []tiers.SessionID{1}) {
		t.Errorf("after the close: Stats() = %+v and ended = %v, want no sessions or ephemerals, and [1]",
			st, ended)
	}
}

func TestSessionCloseDeletesEphemeralsAtOneZxid(t *testing.T) {
	d := newDriver(t)
	d.must(0, createWithPath("/p", 0))
	d.must(1, openSessionOp, createWithPath("/p/b", tiers.Ephemeral),
		createWithPath("/a", tiers.Ephemeral), createWithPath("/p/a", tiers.Ephemeral))
	w := &eventLog{}
	d.Hub().Add("/", tiers.ScopeRecursive, w)
	d.Hub().Add("/", tiers.ScopeChildren, w)
	d.Hub().Add("/p", tiers.ScopePersistent, w)
	r := d.must(1, tiers.Op{Kind: tiers.OpCloseSession})
	want := []string{"NodeDeleted /a 0x3", "NodeChildrenChanged / 0x3", "NodeDeleted /p/a 0x3",
		"NodeChildrenChanged /p 0x3",
		"NodeDeleted /p/b 0x3", "NodeChildrenChanged /p 0x3"}
	if !slices.Equal(w.events, want) || r.Zxid != 3 {
		t.Errorf("close at zxid %v fired %v, want zxid 3 and %v", r.Zxid, w.events, want)
	}
	if v, _ := d.Read(tiers.Query{Path: "/p"}); v.Stat.Pzxid != 3 || v.Stat.Cversion != 4 ||
		v.Stat.NumChildren != 0 {
		t.Errorf("Stat of /p = %+v, want pzxid 3, cversion 4 and no children", v.Stat)
	}
}

func TestClosingUnknownSessionHasNoEffect(t *testing.T) {
	d := newDriver(t)
	d.must(7, tiers.Op{Kind: tiers.OpCloseSession})
	if _, status := d.Session(7); status != SessionUnknown {
		t.Errorf("status = %v, want SessionUnknown", status)
	}
	d.must(7, createWithPath("/a", 0)) // a session that owns nothing here may write
	d.must(7, openSessionOp)
}

func TestRestartedMemberIsDifferentSessionHost(t *testing.T) {
	tr := New()
	apply := func(o Origin, n uint64, ops ...tiers.Op) error {
		_, err := tr.Apply(0, o, n, &tiers.Txn{Session: 1, Ops: ops})
		return err
	}
	if err := apply(Origin{1, 1}, 1, openSessionOp); err != nil {
		t.Fatal(err)
	}
	if err := apply(Origin{1, 2}, 1, createWithPath("/a", 0)); !errors.Is(err, tiers.ErrSessionMoved) {
		t.Errorf("write from a new incarnation = %v, want ErrSessionMoved", err)
	}
	if err := apply(Origin{1, 2}, 2); !errors.Is(err, tiers.ErrSessionMoved) {
		t.Errorf("empty transaction from a new incarnation = %v, want ErrSessionMoved", err)
	}
	if err := apply(Origin{1, 2}, 3, createWithPath("/a", 0), openSessionOp); !errors.Is(err,
		tiers.ErrSessionMoved) {
		t.Errorf("write before the open in one transaction = %v, want ErrSessionMoved", err)
	}
	if err := apply(Origin{1, 2}, 4, openSessionOp, createWithPath("/a", tiers.Ephemeral)); err != nil {
		t.Errorf("write after the open = %v, want success", err)
	}
	if s, _ := tr.Session(1); s.Host != (Origin{1, 2}) || s.Since != 2 {
		t.Errorf("Session(1) = %+v, want incarnation 2 as its host since zxid 2", s)
	}
}

func TestEachSessionVisitsAllAndStopsEarly(t *testing.T) {
	d := newDriver(t)
	for id := range tiers.SessionID(10) {
		d.must(id+1, openSessionOp)
	}
	var ids []tiers.SessionID
	d.EachSession(func(s SessionInfo) bool { ids = append(ids, s.ID); return true })
	slices.Sort(ids)
	if !slices.Equal(ids, []tiers.SessionID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}) {
		t.Errorf("EachSession visited %v, want 1 to 10", ids)
	}
	n := 0
	d.EachSession(func(SessionInfo) bool { n++; return n < 3 })
	if n != 3 {
		t.Errorf("EachSession visited %d sessions, want it to stop after 3", n)
	}
}
