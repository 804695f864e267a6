package tree

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func snapshotOf(t *testing.T, tr *Tree) []byte {
	t.Helper()
	s, err := tr.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestSnapshotIsPointInTime(t *testing.T) {
	d := newDriver(t)
	d.Register("a", [16]byte{1})
	d.SetKey([]byte("secret"))
	d.must(9, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second})
	for i := range 2000 {
		d.must(9, createWithPath(fmt.Sprintf("/n%d", i), tiers.CreateMode(i%2)))
	}
	want := snapshotOf(t, d.Tree)
	s, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Snapshot(); !errors.Is(err, ErrSnapshotting) {
		t.Errorf("second concurrent Snapshot = %v, want ErrSnapshotting", err)
	}
	var got bytes.Buffer
	written := make(chan error)
	go func() { _, err := s.WriteTo(&got); written <- err }()
	for i := range 2000 {
		switch i % 3 {
		case 0:
			d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprintf("/n%d", i),
				Version: tiers.AnyVersion})
		case 1:
			d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: fmt.Sprintf("/n%d", i),
				Data: []byte("later"), Version: tiers.AnyVersion})
		default:
			d.must(0, createWithPath(fmt.Sprintf("/m%d", i), 0))
		}
	}
	d.must(9, tiers.Op{Kind: tiers.OpCloseSession})
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	s.Release()
	if !bytes.Equal(got.Bytes(), want) {
		t.Error("the snapshot includes later writes")
	}
	back := New()
	if err := back.Restore(bytes.NewReader(want)); err != nil {
		t.Fatal(err)
	}
	if again := snapshotOf(t, back); !bytes.Equal(again, want) {
		t.Error("the snapshot of the restored tree differs from the original")
	}
	if back.Register("a", [16]byte{1}) != 1 || string(back.Key()) != "secret" ||
		back.Stats().Ephemerals != 1000 {
		t.Error("Restore lost the members, the key or the ephemeral znodes")
	}
	for _, cut := range []int{0, 5, len(want) / 2, len(want) - 1} {
		if err := back.Restore(bytes.NewReader(want[:cut])); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Restore truncated to %d bytes = %v, want ErrCorrupt", cut, err)
		}
	}
	bad := bytes.Clone(want)
	bad[len(bad)/2] ^= 1
	if err := back.Restore(bytes.NewReader(bad)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Restore with a flipped bit = %v, want ErrCorrupt", err)
	}
	if again := snapshotOf(t, back); !bytes.Equal(again, want) {
		t.Error("a failed restore changed the tree")
	}
}

// Three members apply the same log: one from the start, one from a snapshot, and one while it
// streams snapshots. Their final snapshots must be identical.
func TestSameLogProducesIdenticalSnapshots(t *testing.T) {
	w := txnGenerator{rand.New(rand.NewPCG(7, 7))}
	var numbers [3]uint64
	var raft [][]byte
	for i := range 400 {
		m := 1 + w.IntN(2)
		b := Batch{Origin: Origin{Member: uint32(m), Incarnation: 1}, First: numbers[m] + 1}
		for range 1 + w.IntN(4) {
			b.Txns = append(b.Txns, *w.txn(12))
		}
		numbers[m] += uint64(len(b.Txns))
		e := &Entry{At: int64(w.IntN(1000)), Batches: []Batch{b}}
		for range w.IntN(3) {
			e.Expire = append(e.Expire, Expiry{tiers.SessionID(1 + w.IntN(12)),
				tiers.Zxid(w.IntN(i + 1))})
		}
		if i%50 == 0 {
			e.Register, e.Key = &Registration{Name: fmt.Sprint("m", i%3)}, []byte{byte(i)}
		}
		raft = append(raft, AppendEntry(nil, e))
	}
	apply := func(tr *Tree, raw []byte) {
		e, err := DecodeEntry(raw)
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range e.Batches {
			for i := range b.Txns {
				_, _ = tr.Apply(e.At, b.Origin, b.First+uint64(i), &b.Txns[i]) // failures are expected
			}
		}
		tr.Expire(e.At, e.Expire)
		if e.Register != nil {
			tr.Register(e.Register.Name, e.Register.Identity)
			tr.SetKey(e.Key)
		}
	}
	plain, restored, streaming := New(), New(), New()
	for i, raw := range raft {
		apply(plain, raw)
		if i == len(raft)/2 {
			if err := restored.Restore(bytes.NewReader(snapshotOf(t, plain))); err != nil {
				t.Fatal(err)
			}
		} else if i > len(raft)/2 {
			apply(restored, raw)
		}
	}
	var wg sync.WaitGroup
	for i, raw := range raft {
		if i%40 == 0 {
			s, err := streaming.Snapshot()
			if err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				if _, err := s.WriteTo(io.Discard); err != nil {
					t.Error(err)
				}
			})
			apply(streaming, raw)
			wg.Wait()
			s.Release()
			continue
		}
		apply(streaming, raw)
	}
	want := snapshotOf(t, plain)
	if !bytes.Equal(want, snapshotOf(t, restored)) || !bytes.Equal(want, snapshotOf(t, streaming)) {
		t.Error("the same log led to different states")
	}
	if st := plain.Stats(); st.Znodes < 10 || plain.Zxid() < 100 {
		t.Errorf("Stats() = %+v at zxid %v, want at least 10 znodes and zxid 100 for a meaningful test",
			st, plain.Zxid())
	}
}

// An incremental walk returns the table as it was at the start, despite changes between its steps.
func TestTableWalkIsPointInTime(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 3))
	x := newTable[string, int](hashString)
	now := map[string]int{}
	change := func() {
		k := fmt.Sprint(rnd.IntN(2000))
		if rnd.IntN(3) == 0 {
			delete(now, k)
			x.remove(k)
			return
		}
		v := rnd.Int()
		now[k] = v
		x.put(k, v)
	}
	for range 3000 {
		change()
	}
	for range 5 {
		then := map[string]int{}
		maps.Copy(then, now)
		for i := range 2000 {
			k := fmt.Sprint(i)
			v, exists := x.get(k)
			if want, is := now[k]; v != want || exists != is {
				t.Fatalf("get(%s) = %d, %v; want %d, %v", k, v, exists, want, is)
			}
		}
		x.begin()
		var es []entry[string, int]
		for more := true; more; {
			for range rnd.IntN(30) {
				change()
			}
			es, more = x.step(es)
		}
		if _, more := x.step(nil); more {
			t.Error("step after the end reported more entries, want none")
		}
		x.end()
		for _, e := range es {
			if v, exists := then[e.key]; !exists || v != e.value {
				t.Fatalf("walk returned %s = %d, want %d (existed = %v)", e.key, e.value, v, exists)
			}
			delete(then, e.key)
		}
		if len(then) != 0 || x.size != len(now) {
			t.Fatalf("the walk omitted %d entries and size = %d, want 0 and %d",
				len(then), x.size, len(now))
		}
		for i := range x.undo {
			if x.undo[i] != nil {
				t.Fatal("undo records remain after the walk, want none")
			}
		}
	}
}

func TestLargeSnapshotRestoresFromShortReads(t *testing.T) {
	d := newDriver(t)
	big := bytes.Repeat([]byte("x"), 300<<10)
	for i := range 20 {
		d.must(0, tiers.Op{Kind: tiers.OpCreate, Path: fmt.Sprint("/", i), Data: big,
			ACL: tiers.OpenACL})
	}
	raw := snapshotOf(t, d.Tree)
	back := New()
	// This reader returns short reads, and io.EOF together with the last bytes.
	if err := back.Restore(iotest.DataErrReader(iotest.HalfReader(bytes.NewReader(raw)))); err != nil {
		t.Fatal(err)
	}
	if st := back.Stats(); st.DataBytes != 20*300<<10 || !bytes.Equal(raw, snapshotOf(t, back)) {
		t.Errorf("Stats() after Restore = %+v, want 6000 KiB of data and an identical snapshot", st)
	}
}

type limitedWriter struct{ room int }

var errDisk = errors.New("disk is full")

func (d *limitedWriter) Write(b []byte) (int, error) {
	if n := min(d.room, len(b)); n < len(b) {
		d.room = 0
		return n, errDisk
	}
	d.room -= len(b)
	return len(b), nil
}

func TestSnapshotIsWrittenOnce(t *testing.T) {
	d := newDriver(t)
	for i := range 100 {
		d.must(0, createWithPath(fmt.Sprint("/", i), 0))
	}
	for _, room := range []int{0, 8, 10, 20, 4000} {
		s, err := d.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if n, err := s.WriteTo(&limitedWriter{room}); !errors.Is(err, errDisk) || n != int64(room) {
			t.Errorf("WriteTo with %d bytes of space = %d, %v; want that many bytes and errDisk",
				room, n, err)
		}
		if _, err := s.WriteTo(io.Discard); err == nil {
			t.Error("second WriteTo succeeded, want an error")
		}
		d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/1", Version: -1})
		s.Release()
		s.Release()
	}
	s, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	s.Release()
	if _, err := s.WriteTo(io.Discard); err == nil {
		t.Error("WriteTo after Release succeeded, want an error")
	}
	if d.znodes.packed.walking || d.sessions.live.walking {
		t.Error("a table walk is still active after Release")
	}
}

// Every kind of record changes between taking the snapshot and writing it.
func TestSnapshotIsolatesEveryRecordKind(t *testing.T) {
	d := newDriver(t)
	d.must(1, openSessionOp, createWithPath("/gone", tiers.Ephemeral), createWithPath("/set", 0))
	d.must(2, openSessionOp)
	d.must(3, openSessionOp, tiers.Op{Kind: tiers.OpCloseSession})
	d.Register("a", [16]byte{1})
	want := snapshotOf(t, d.Tree)
	s, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	d.must(1, tiers.Op{Kind: tiers.OpSetData, Path: "/set", Version: -1}, createWithPath("/new", 0),
		tiers.Op{Kind: tiers.OpCloseSession})
	d.must(2, openSessionOp)
	d.must(4, openSessionOp)
	d.Register("b", [16]byte{2})
	d.SetKey([]byte("key"))
	var got bytes.Buffer
	if _, err := s.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("WriteTo = %v, want nil and none of the later changes", err)
	}
}
