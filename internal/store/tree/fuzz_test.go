package tree

import (
	"bytes"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// The decoders receive untrusted bytes from disks and other members. Any value that they accept
// must survive a round trip through the encoder.

// few returns fullEntry with short values, because fuzzing is faster on short inputs.
func smallEntry() *Entry {
	e := fullEntry()
	txn := &e.Batches[1].Txns[1]
	for i := range txn.Ops {
		op := &txn.Ops[i]
		op.Path, op.Data, op.ACL = op.Path[:min(len(op.Path), 6)], op.Data[:min(len(op.Data),
			3)], op.ACL[:min(len(op.ACL), 2)]
	}
	return e
}

func FuzzDecodeEntry(f *testing.F) {
	for _, e := range []*Entry{smallEntry(), {}, {At: 1, Batches: smallEntry().Batches},
		{TermStart: &TermStart{"m"}}, {Reap: smallEntry().Reap}, {EnforceQuota: true}, {Standings: smallEntry().Standings}, {Config: smallEntry().Config}, {Stage: smallEntry().Stage}, {Stage: &Stage{Drop: true}}, {Level: NewestLevel}, {Settings: []byte("s")}, {History: histories}} {
		raw := AppendEntry(nil, e)
		f.Add(raw, false)
		f.Add(raw[headerSize:], true)
		f.Add(raw[:len(raw)/2], true)
	}
	f.Add([]byte{}, false)
	f.Add([]byte{0x96, 0, 0xdd, 0xff, 0xff, 0xff, 0xff}, true)
	f.Fuzz(func(t *testing.T, raw []byte, seal bool) {
		if seal { // get past the checksum
			raw = withEntryHeader(raw)
		}
		e, err := DecodeEntry(raw)
		if err != nil {
			return
		}
		again, err := DecodeEntry(AppendEntry(nil, e))
		if err != nil || !reflect.DeepEqual(e, again) {
			t.Errorf("round trip = %+v, %v; want %+v", again, err, e)
		}
	})
}

func FuzzDecodeBatch(f *testing.F) {
	for i := range smallEntry().Batches {
		raw := AppendBatch(nil, &smallEntry().Batches[i])
		f.Add(raw, false)
		f.Add(raw[headerSize:], true)
	}
	limits := []tiers.Op{createWithPath("/q", 0), put(quotaRoot+"/q", ""),
		put(quotaRoot+"/q"+limitsName, "count=2;byteHardLimit=5"), put(quotaRoot+"/q"+statsName, "")}
	f.Add(AppendBatch(nil, &Batch{Origin: testOrigin, First: 1,
		Txns: []tiers.Txn{{Ops: limits}, {Ops: []tiers.Op{createWithPath("/q/x",
			tiers.ContainerSequential)}}}}), false)
	f.Add(AppendBatch(nil, &Batch{Origin: testOrigin, First: 1, Txns: []tiers.Txn{{Session: 1,
		Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: time.Second}, upsert("/a/b/c", 3),
			lockRequest("/l/m/lock-")}}}}), false)
	f.Add([]byte{0x94, 1, 1, 1, 0xdd, 0xff, 0xff, 0xff, 0xff}, true)
	f.Fuzz(func(t *testing.T, raw []byte, seal bool) {
		if seal {
			raw = withEntryHeader(raw)
		}
		b, err := DecodeBatch(raw)
		if err != nil {
			return
		}
		again, err := DecodeBatch(AppendBatch(nil, b))
		if err != nil || !reflect.DeepEqual(b, again) {
			t.Errorf("round trip = %+v, %v; want %+v", again, err, b)
		}
		// Every decoded batch must be safe to apply.
		tr := New()
		if len(raw)%2 == 0 {
			tr.Raise(NewestLevel)
			tr.SetHistory(&History{Room: 2000, Rules: []HistoryRule{{Prefix: "/", Versions: 2}}})
		}
		b.First = 1
		b.Origin.Incarnation = max(b.Origin.Incarnation, 1)
		tr.EnforceQuota(b.Origin.Member%2 == 0)
		for i := range b.Txns {
			r, err := tr.Refusal(b.Origin, &b.Txns[i])
			if applied, applyErr := tr.Apply(1, b.Origin, b.First+uint64(i), &b.Txns[i]); err != nil {
				sameRefusal(t, &b.Txns[i], r, applied, err, applyErr)
			}
		}
		if err := New().Restore(bytes.NewReader(snapshotOf(t, tr))); err != nil {
			t.Errorf("Restore of the state after %+v = %v, want success", b, err)
		}
	})
}

// mergedChunks returns a snapshot as two chunk payloads: all records, and the end record.
func mergedChunks(f *testing.F, t *Tree) (first, last []byte) {
	s, err := t.Snapshot()
	if err != nil {
		f.Fatal(err)
	}
	defer s.Release()
	var raw, records bytes.Buffer
	if _, err := s.WriteTo(&raw); err != nil {
		f.Fatal(err)
	}
	raw.Next(len(snapshotMagic))
	var buf bytes.Buffer
	for n := 0; ; {
		payload, err := readChunk(&raw, &buf)
		if err != nil {
			f.Fatal(err)
		}
		if isLast(payload) {
			return append(appendArray(nil, n), records.Bytes()...), payload
		}
		r := &reader{b: payload}
		n += r.array(2)
		records.Write(r.b)
	}
}

func FuzzRestore(f *testing.F) {
	d := &driver{Tree: New(), t: nil}
	ops := []tiers.Op{openSessionOp, createWithPath("/e", tiers.Ephemeral), createWithPath("/p", 0),
		createWithPath("/p/s-", tiers.PersistentSequential), createWithPath("/c", tiers.Container)}
	if _, err := d.do(3, ops...); err != nil {
		f.Fatal(err)
	}
	d.Register("m", [16]byte{1})
	d.SetKey([]byte("key"))
	s, err := d.Snapshot()
	if err != nil {
		f.Fatal(err)
	}
	var whole bytes.Buffer
	if _, err := s.WriteTo(&whole); err != nil {
		f.Fatal(err)
	}
	s.Release()
	raw := whole.Bytes()
	records, end := splitChunks(raw)
	f.Add(raw, []byte{}, false)
	f.Add(raw[:len(raw)/2], []byte{}, false)
	f.Add(records, end, true)
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff}, end, true)
	old, err := os.ReadFile(format1)
	if err != nil {
		f.Fatal(err)
	}
	records, end = splitChunks(old)
	f.Add(records, end, true)
	k := newHistoryDriver(f, 2, 1<<20, 0)
	for range 4 {
		if _, err := k.do(0, createWithPath("/c", 0), overwrite("/c", "one"),
			overwrite("/c", "more"), tiers.Op{Kind: tiers.OpDelete, Path: "/c",
				Version: -1}); err != nil {
			f.Fatal(err)
		}
	}
	records, end = mergedChunks(f, k.Tree)
	f.Add(records, end, true)
	f.Fuzz(func(t *testing.T, first, last []byte, frame bool) {
		raw := first
		if frame { // get past the checksums
			raw = append([]byte(snapshotMagic), framed(first)...)
			raw = append(raw, framed(last)...)
		}
		tr := New()
		untouched := snapshotOf(t, tr)
		if err := tr.Restore(bytes.NewReader(raw)); err != nil {
			if !bytes.Equal(untouched, snapshotOf(t, tr)) {
				t.Errorf("Restore failed with %v and changed the tree, want it unchanged", err)
			}
			return
		}
		once := snapshotOf(t, tr)
		again := New()
		if err := again.Restore(bytes.NewReader(once)); err != nil {
			t.Fatalf("second Restore = %v, want success", err)
		}
		if !bytes.Equal(once, snapshotOf(t, again)) {
			t.Error("the state differs after a second snapshot and Restore")
		}
	})
}
