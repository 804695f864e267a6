package tree

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

type eventRecorder struct{ events []tiers.Event }

func (h *eventRecorder) Notify(e tiers.Event) { h.events = append(h.events, e) }

func TestRestoreFiresWatchesForMissedChanges(t *testing.T) {
	d := newDriver(t)
	for _, p := range []string{"/same", "/set", "/gone", "/parent", "/tree", "/tree/x"} {
		d.must(0, createWithPath(p, 0))
	}
	behind := New()
	if err := behind.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	var w, deep eventRecorder
	for _, p := range []string{"/same", "/set", "/gone", "/new"} {
		behind.Hub().Add(p, tiers.ScopeData, &w)
	}
	behind.Hub().Add("/parent", tiers.ScopeChildren, &w)
	behind.Hub().Add("/tree", tiers.ScopeRecursive, &deep)

	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/set", Version: tiers.AnyVersion})
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/gone", Version: tiers.AnyVersion})
	d.must(0, createWithPath("/new", 0))
	d.must(0, createWithPath("/parent/child", 0))
	d.must(0, createWithPath("/tree/y", 0))
	if err := behind.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	got := map[string]tiers.EventType{}
	for _, e := range append(w.events, deep.events...) {
		got[e.Path] = e.Type
	}
	want := map[string]tiers.EventType{"/set": tiers.NodeDataChanged, "/gone": tiers.NodeDeleted,
		"/new":    tiers.NodeCreated,
		"/parent": tiers.NodeChildrenChanged, "/tree/y": tiers.NodeCreated}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("events = %v, want %v", got, want)
	}
}

// An open snapshot keeps its point-in-time state, while the tree takes the restored state.
func TestRestoreDoesNotAffectOpenSnapshot(t *testing.T) {
	d, other := newDriver(t), newDriver(t)
	d.must(0, createWithPath("/old", 0))
	other.must(0, createWithPath("/new", 0), createWithPath("/newer", 0))
	before, next := snapshotOf(t, d.Tree), snapshotOf(t, other.Tree)
	s, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Restore(bytes.NewReader(next)); err != nil {
		t.Fatal(err)
	}
	d.n = other.n
	d.must(0, createWithPath("/newest", 0))
	var b bytes.Buffer
	if n, err := s.WriteTo(&b); err != nil || n != int64(b.Len()) || !bytes.Equal(b.Bytes(), before) {
		t.Errorf("WriteTo after Restore = %v, want nil and the state from before", err)
	}
	s.Release()
	if v, err := d.Read(tiers.Query{Path: "/", Want: tiers.WantChildren}); err != nil ||
		!slices.Equal(v.Children, []string{"new", "newer", "newest", "zookeeper"}) {
		t.Errorf("children = %v, %v; want new, newer, newest and zookeeper", v.Children, err)
	}
	if got := snapshotOf(t, d.Tree); bytes.Equal(got, next) {
		t.Error("the next snapshot lacks the write after the restore")
	}
}

// chunkOf frames records as a snapshot does.
func chunkOf(records ...[]byte) []byte {
	payload := appendArray(nil, len(records))
	for _, r := range records {
		payload = append(payload, r...)
	}
	return framed(payload)
}

// recordOf encodes a snapshot record with integer fields.
func recordOf(kind int, fields ...uint64) []byte {
	b := appendUint(appendArray(nil, recordFields[kind]), uint64(kind))
	for _, f := range fields {
		b = appendUint(b, f)
	}
	return b
}

// Most of these snapshots have valid checksums, but describe an impossible tree.
func TestRestoreRejectsInvalidSnapshots(t *testing.T) {
	z := func(path string, change ...func(*state)) []byte {
		s := &state{data: []byte{}}
		for _, c := range change {
			c(s)
		}
		return appendZnode(nil, path, stored{packed: s.pack("")})
	}
	head := append(recordOf(recordHead, 5, 6), 0xc0)
	roots := [][]byte{z("/"), z("/zookeeper"), z("/zookeeper/config"), z("/zookeeper/quota")}
	session := recordOf(recordSession, 7, 1000, 1, 1, 3)
	snapshot := func(end []byte, records ...[]byte) []byte {
		return slices.Concat([]byte(snapshotMagic), chunkOf(append([][]byte{head}, records...)...),
			chunkOf(end))
	}
	end := func(members, origins, sessions, ended, znodes uint64) []byte {
		return recordOf(recordEnd, members, origins, sessions, ended, znodes)
	}
	owned := func(id tiers.SessionID) func(*state) {
		return func(s *state) {
			s.kind,
				s.owner = ephemeral, id
		}
	}
	good := snapshot(end(0, 0, 1, 0, 5), append(slices.Clone(roots), session, z("/e", owned(7)))...)
	tr := New()
	if err := tr.Restore(bytes.NewReader(good)); err != nil {
		t.Fatal(err)
	}
	before := snapshotOf(t, tr)
	with := func(records ...[]byte) [][]byte { return append(slices.Clone(roots), records...) }
	for name, raw := range map[string][]byte{
		"empty input":  nil,
		"another file": []byte("something else entirely"),
		"no head": slices.Concat([]byte(snapshotMagic), chunkOf(roots...),
			chunkOf(end(0, 0, 0, 0, 4))),
		"two heads":         snapshot(end(0, 0, 0, 0, 4), with(head)...),
		"no root":           snapshot(end(0, 0, 0, 0, 0)),
		"a child of a leaf": snapshot(end(0, 0, 0, 0, 6), with(z("/a"), z("/a/b"))...),
		"an orphan":         snapshot(end(0, 0, 0, 0, 5), with(z("/a/b"))...),
		"a child of an ephemeral": snapshot(end(0, 0, 1, 0, 6),
			with(session, z("/e", owned(7)), z("/e/x"))...),
		"an unknown ephemeral owner": snapshot(end(0, 0, 0, 0, 5), with(z("/e", owned(7)))...),
		"an ephemeral without an owner": snapshot(end(0, 0, 1, 0, 5),
			with(session, z("/e", func(s *state) { s.kind = ephemeral }))...),
		"a znode twice": snapshot(end(0, 0, 0, 0, 5), with(z("/"))...),
		"a bad path":    snapshot(end(0, 0, 0, 0, 5), with(z("/a/"))...),
		"a bad kind": snapshot(end(0, 0, 0, 0, 5),
			with(z("/a", func(s *state) { s.kind = 9 }))...),
		"a TTL too long": snapshot(end(0, 0, 0, 0, 5),
			with(z("/a", func(s *state) { s.kind, s.ttl = expiring, tiers.MaxTTL+time.Second }))...),
		"a negative counter": snapshot(end(0, 0, 0, 0, 5),
			with(z("/a", func(s *state) { s.creates = -1 }))...),
		"a session twice": snapshot(end(0, 0, 2, 0, 4), with(session, session)...),
		"a session without a timeout": snapshot(end(0, 0, 1, 0, 4),
			with(recordOf(recordSession, 7, 0, 1, 1, 3))...),
		"a session that has ended": snapshot(end(0, 0, 1, 1, 4),
			with(session, recordOf(recordEnded, 7, 1))...),
		"a run too long": snapshot(end(0, 0, 0, maxRun+1, 4),
			with(recordOf(recordEnded, 7, maxRun+1))...),
		"an origin twice": snapshot(end(0, 2, 0, 0, 4),
			with(recordOf(recordOrigin, 1, 1, 1), recordOf(recordOrigin, 1, 1, 2))...),
		"a short identity": snapshot(end(1, 0, 0, 0, 4),
			with(appendBytes(appendString(recordOf(recordMember, 1), "m"), []byte{1}))...),
		"a count that is wrong": snapshot(end(0, 0, 0, 0, 5), roots...),
		"an unknown record": snapshot(end(0, 0, 0, 0, 4),
			with(appendUint(appendArray(nil, 1), 99))...),
		"a record with another length": snapshot(end(0, 0, 0, 0, 4),
			with(appendUint(appendArray(nil, 1), recordOrigin))...),
		"a trailing byte": append(bytes.Clone(good), 0),
		"records after the end": snapshot(end(0, 0, 0, 0, 4),
			with(end(0, 0, 0, 0, 4), z("/a"))...),
		"bytes after a chunk's records": slices.Concat([]byte(snapshotMagic),
			chunkOf(append(bytes.Clone(head), 1))),
		"an oversized chunk length": append([]byte(snapshotMagic), 0xff, 0xff, 0xff, 0xff, 0, 0,
			0, 0),
		"a truncated chunk": append([]byte(snapshotMagic), 0x03, 0xff, 0xff, 0xff, 0, 0,
			0, 0, 1),
	} {
		if err := tr.Restore(bytes.NewReader(raw)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Restore(%s) = %v, want ErrCorrupt", name, err)
		}
	}
	for cut := range good {
		if err := tr.Restore(bytes.NewReader(good[:cut])); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Restore truncated to %d bytes = %v, want ErrCorrupt", cut, err)
		}
		bad := bytes.Clone(good)
		bad[cut] ^= 4
		if err := tr.Restore(bytes.NewReader(bad)); !errors.Is(err, ErrCorrupt) &&
			!errors.Is(err, ErrVersion) {
			t.Errorf("Restore with a flipped bit in byte %d = %v, want ErrCorrupt or ErrVersion",
				cut, err)
		}
	}
	newer := bytes.Clone(good)
	newer[len(snapshotMagic)-1] = levelFormat + 1
	if err := tr.Restore(bytes.NewReader(newer)); !errors.Is(err, ErrVersion) {
		t.Errorf("Restore of a newer format = %v, want ErrVersion", err)
	}
	if err := tr.Restore(io.MultiReader(bytes.NewReader(good[:50]),
		iotest.ErrReader(errDisk))); !errors.Is(err, errDisk) {
		t.Errorf("Restore from a failing reader = %v, want errDisk", err)
	}
	if !bytes.Equal(before, snapshotOf(t, tr)) {
		t.Error("a restore that failed changed the tree")
	}
}

// A session's host must learn that the session ended or moved while the member was behind.
func TestRestoreReportsEndedAndMovedSessions(t *testing.T) {
	d := newDriver(t)
	for id := range tiers.SessionID(3) {
		d.must(id+1, openSessionOp)
	}
	behind := New()
	var ended, moved []tiers.SessionID
	behind.OnSessionEnd(func(id tiers.SessionID) { ended = append(ended, id) })
	behind.OnSessionMove(func(s SessionInfo) { moved = append(moved, s.ID) })
	if err := behind.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	slices.Sort(moved)
	if !slices.Equal(moved, []tiers.SessionID{1, 2, 3}) || len(ended) != 0 {
		t.Errorf("first Restore: moved = %v, ended = %v; want [1 2 3] and none", moved, ended)
	}
	moved = nil
	d.must(1, tiers.Op{Kind: tiers.OpCloseSession})
	d.must(2, openSessionOp)
	d.must(4, openSessionOp)
	if err := behind.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	slices.Sort(moved)
	if !slices.Equal(moved, []tiers.SessionID{2, 4}) || !slices.Equal(ended, []tiers.SessionID{1}) {
		t.Errorf("second Restore: moved = %v, ended = %v; want [2 4] and [1]", moved, ended)
	}
}

// The events must also arrive in an order that real transactions could have produced.
func TestRestoreReportsEachDifferenceOnce(t *testing.T) {
	d := newDriver(t)
	d.must(0, createWithPath("/t", 0), createWithPath("/t/again", 0), createWithPath("/t/gone", 0),
		createWithPath("/t/gone/kid", 0), createWithPath("/t/set", 0), createWithPath("/t/same", 0))
	behind := New()
	if err := behind.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	w, once := &eventLog{}, &eventLog{}
	behind.Hub().Add("/", tiers.ScopeRecursive, w)
	behind.Hub().Add("/t", tiers.ScopeRecursive, w)
	behind.Hub().Add("/t/set", tiers.ScopeData, w)
	behind.Hub().Add("/t/again", tiers.ScopePersistent, w)
	behind.Hub().Add("/t/again", tiers.ScopeData, once)
	behind.Hub().Add("/t/set", tiers.ScopeChildren, once)
	v := tiers.AnyVersion
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/t/gone/kid", Version: v},
		tiers.Op{Kind: tiers.OpDelete, Path: "/t/gone", Version: v},
		tiers.Op{Kind: tiers.OpDelete, Path: "/t/again", Version: v}, createWithPath("/t/again",
			0), createWithPath("/t/again/kid", 0), createWithPath("/t/new", 0),
		tiers.Op{Kind: tiers.OpSetData, Path: "/t/set", Version: v}, tiers.Op{Kind: tiers.OpSetData,
			Path: "/t/set", Version: v})
	if err := behind.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	want := []string{"NodeDeleted /t/gone/kid 0x2", "NodeDeleted /t/gone 0x2",
		"NodeDeleted /t/again 0x2",
		"NodeCreated /t/again 0x2", "NodeChildrenChanged /t/again 0x2", "NodeCreated /t/again/kid 0x2", "NodeCreated /t/new 0x2", "NodeDataChanged /t/set 0x2"}
	if !slices.Equal(w.events, want) {
		t.Errorf("events =\n%v, want\n%v", w.events, want)
	}
	if !slices.Equal(once.events, []string{"NodeDeleted /t/again 0x2"}) ||
		!behind.Hub().Has("/t/set", tiers.ScopeChildren, once) {
		t.Errorf("one-shot events = %v, want only the deletion of /t/again, with the child watch still set",
			once.events)
	}
}
