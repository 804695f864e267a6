package tree

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/strata-coord/strata/tiers"
)

// fullEntry returns an entry with every field set.
func fullEntry() *Entry {
	return &Entry{
		At: -5, Key: []byte("k"), Register: &Registration{"m", [16]byte{3}}, TermStart: &TermStart{"m"},
		Expire: []Expiry{{-9, 1 << 40}, {1, 2}}, Reap: []Reaping{{"/c", 1 << 40},
			{}}, EnforceQuota: true,
		Standings: []Standing{{1 << 31, RankRemoved}, {}}, Config: []byte("server.1="),
		Seal: []Sealing{{Write: tiers.WriteID{Member: 1 << 31, Incarnation: math.MaxUint32,
			Number: 1 << 63}}, {Session: -1, Request: 1 << 63}},
		Stage: &Stage{ID: [16]byte{7}, Step: 3, Data: []byte("chunks"), Last: true},
		Level: NewestLevel, Settings: []byte("settings"), History: histories, ReapAsOf: 7, Rewind: 9,
		Graft: &Graft{Settings: []byte("s"), Znodes: []Znode{{
			Path: "/g", Data: []byte("d"), Container: true, TTL: 7 * time.Millisecond,
			Stat: tiers.Stat{Ctime: 1, Mtime: 2, Version: 3, Aversion: 4, Cversion: 5, EphemeralOwner: 6},
		}}},
		Batches: []Batch{{Origin: testOrigin},
			{Origin: Origin{1 << 31, math.MaxUint32}, First: 1 << 63, Txns: []tiers.Txn{{}, {
				Session: -1, Request: 1 << 63, Caller: []tiers.Identity{alice, {}}, Note: "why",
				Ops: []tiers.Op{
					{Kind: tiers.OpCreate, Path: "/ä", Data: []byte{}, Mode: tiers.PersistentTTL,
						TTL: time.Hour, ACL: append(grantTo(-1, bob), tiers.OpenACL...), Version: -1},
					{Kind: tiers.OpOpenSession, Timeout: time.Minute},
					{Kind: tiers.OpSetData, Path: "/a/b/c", Version: -1, AutoCreate: tiers.AutoCreate{
						Levels: math.MaxUint16, Inherit: tiers.InheritShared, Implicit: true}},
					{Kind: tiers.OpOpenSession, Timeout: time.Minute, AsOf: 1 << 60},
					{Kind: tiers.OpSetData, Path: "/" + strings.Repeat("p", 300),
						Data: bytes.Repeat([]byte{7}, 70000), Version: math.MinInt32},
					{Kind: tiers.OpSetACL, Path: "/" + strings.Repeat("long", 20000),
						ACL: make([]tiers.ACL, 20), Version: math.MaxInt32},
					{Kind: 255, Mode: -1, Data: bytes.Repeat([]byte{1}, 300), TTL: -time.Hour},
				},
			}}}},
	}
}

func TestEntryRoundTrip(t *testing.T) {
	for _, e := range []*Entry{fullEntry(), {},
		{At: math.MinInt64, Register: &Registration{}, TermStart: &TermStart{}, Key: []byte{}}} {
		raw := AppendEntry([]byte("prefix"), e)[6:]
		got, err := DecodeEntry(raw)
		if err != nil || !reflect.DeepEqual(got, e) {
			t.Errorf("DecodeEntry = %+v, %v; want %+v", got, err, e)
		}
		for cut := range min(len(raw), 400) {
			if _, err := DecodeEntry(raw[:cut]); err == nil {
				t.Errorf("DecodeEntry of %d of %d bytes succeeded, want an error", cut, len(raw))
			}
			bad := bytes.Clone(raw)
			bad[cut] ^= 1
			if _, err := DecodeEntry(bad); !errors.Is(err, ErrChecksum) && !errors.Is(err, ErrVersion) {
				t.Errorf("DecodeEntry with a flipped bit in byte %d = %v, want ErrChecksum or ErrVersion",
					cut, err)
			}
		}
		if _, err := DecodeEntry(withEntryHeader(append(bytes.Clone(raw[headerSize:]),
			0xc0))); err == nil {
			t.Error("DecodeEntry with a trailing byte succeeded, want an error")
		}
	}
	b := &fullEntry().Batches[1]
	raw := AppendBatch([]byte("prefix"), b)[6:]
	if got, err := DecodeBatch(raw); err != nil || !reflect.DeepEqual(got, b) {
		t.Errorf("DecodeBatch = %+v, %v; want %+v", got, err, b)
	}
	if _, err := DecodeEntry(raw); err == nil {
		t.Error("DecodeEntry of a batch succeeded, want an error")
	}
}

// Entries in the original six-field format are decoded, and entries that need no newer field are
// encoded in that format.
func TestSixFieldEntryFormatIsPreserved(t *testing.T) {
	raw := []byte{1, 0x2f, 0x77, 0x13, 0x67, 0x96, 7, 0x90, 0x91, 0xa1, 'm', 0xc0, 0xc4, 1, 'k',
		0x91, 0x92, 9, 3}
	want := &Entry{At: 7, TermStart: &TermStart{"m"}, Key: []byte("k"), Expire: []Expiry{{9, 3}}}
	if got, err := DecodeEntry(raw); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("DecodeEntry = %+v, %v; want %+v", got, err, want)
	}
	if got := AppendEntry(nil, want); !bytes.Equal(got, raw) {
		t.Errorf("AppendEntry = %x, want %x", got, raw)
	}
	for _, msg := range [][]byte{{0x95, 7, 0x90, 0xc0, 0xc0, 0xc0},
		{0x9b, 7, 0x90, 0xc0, 0xc0, 0xc0, 0x90, 0x90, 1, 0x90, 0xc0, 0}} {
		if e, err := DecodeEntry(withEntryHeader(msg)); err == nil {
			t.Errorf("DecodeEntry with %d fields = %+v, want an error", msg[0]&15, e)
		}
	}
}

// withEntryHeader prepends the version and checksum of an entry or batch to msg.
func withEntryHeader(msg []byte) []byte {
	b := append([]byte{entryVersion}, binary.BigEndian.AppendUint32(nil,
		crc32.Checksum(msg, castagnoli))...)
	return append(b, msg...)
}

// The hand-written codec must produce and accept the same bytes as the msgpack library.
func TestCodecMatchesMsgpackLibrary(t *testing.T) {
	encode := func(v any) []byte {
		var b bytes.Buffer
		enc := msgpack.NewEncoder(&b)
		enc.UseCompactInts(true)
		if err := enc.Encode(v); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	e := fullEntry()
	if theirs, ours := encode(entryValue(e)), AppendEntry(nil, e)[headerSize:]; !bytes.Equal(theirs,
		ours) {
		t.Errorf("entry encoding starts with\n%x, want\n%x", ours[:200], theirs[:200])
	}
	if theirs, ours := encode(batchValue(&e.Batches[1])), AppendBatch(nil,
		&e.Batches[1])[headerSize:]; !bytes.Equal(theirs, ours) {
		t.Errorf("batch encoding starts with\n%x, want\n%x", ours[:200], theirs[:200])
	}
	rnd := rand.New(rand.NewPCG(1, 1))
	for range 20_000 {
		i := int64(rnd.Uint64()) >> rnd.IntN(64)
		u := rnd.Uint64() >> rnd.IntN(64)
		data := make([]byte, 1<<rnd.IntN(10)-1)
		s := string(make([]byte, 1<<rnd.IntN(10)-1))
		ours := appendString(appendBytes(appendUint(appendInt(nil, i), u), data), s)
		if theirs := bytes.Join([][]byte{encode(i), encode(u), encode(data), encode(s)},
			nil); !bytes.Equal(theirs, ours) {
			t.Fatalf("encoding of %d, %d = %x, want %x", i, u, ours, theirs)
		}
		r := &reader{b: ours}
		if r.int() != i || r.uint() != u || !bytes.Equal(r.bytes(), data) || r.string() != s ||
			r.err != nil {
			t.Fatalf("decoding of %d, %d returned different values or error %v", i, u, r.err)
		}
	}
	// The decoder also accepts the wide integer forms, which the encoder never writes.
	for _, v := range []any{int8(5), int16(5), int32(5), int64(5), uint8(5), uint16(5), uint32(5),
		uint64(5), int8(-5), int16(-5), int32(-5), int64(-5)} {
		raw, err := msgpack.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		r := &reader{b: raw}
		if got, want := r.int(), reflect.ValueOf(v); r.err != nil ||
			(want.CanInt() && got != want.Int()) || (want.CanUint() && uint64(got) != want.Uint()) {
			t.Errorf("decoding of %T %v = %d, %v; want the same value", v, v, got, r.err)
		}
	}
	// Snapshot chunks are valid msgpack too.
	d := newDriver(t)
	d.must(1, openSessionOp, createWithPath("/e", tiers.Ephemeral))
	raw := snapshotOf(t, d.Tree)[len(snapshotMagic):]
	var records []any
	if err := msgpack.Unmarshal(raw[8:8+binary.BigEndian.Uint32(raw)], &records); err != nil ||
		len(records) < 6 {
		t.Errorf("Unmarshal of a snapshot chunk = %d records, %v; want at least 6",
			len(records), err)
	}
}

// entryValue converts e to nested slices for the msgpack library.

func entryValue(e *Entry) any {
	batches, expire, reap, standings, seals := []any{}, []any{}, []any{}, []any{}, []any{}
	for i := range e.Batches {
		batches = append(batches, batchValue(&e.Batches[i]))
	}
	for _, x := range e.Expire {
		expire = append(expire, []any{int64(x.Session), int64(x.Since)})
	}
	for _, x := range e.Reap {
		reap = append(reap, []any{x.Path, int64(x.Czxid)})
	}
	for _, x := range e.Standings {
		standings = append(standings, []any{uint64(x.Member), uint64(x.Rank)})
	}
	for _, x := range e.Seal {
		seals = append(seals, []any{uint64(x.Write.Member), uint64(x.Write.Incarnation),
			x.Write.Number, int64(x.Session), uint64(x.Request)})
	}
	grafted := []any{}
	for _, z := range e.Graft.Znodes {
		grafted = append(grafted, []any{z.Path, z.Data, []any{}, z.Stat.Ctime, z.Stat.Mtime,
			int64(z.Stat.Version), int64(z.Stat.Aversion), int64(z.Stat.Cversion),
			int64(z.Stat.EphemeralOwner), uint64(1), z.TTL.Milliseconds()})
	}
	rules := []any{}
	for _, r := range e.History.Rules {
		rules = append(rules, []any{r.Prefix, int64(r.Versions), r.Age.Milliseconds()})
	}
	return []any{
		e.At, batches, []any{e.TermStart.Member}, []any{e.Register.Name, e.Register.Identity[:]}, e.Key,
		expire, reap, uint64(1), standings, e.Config, seals,
		[]any{e.Stage.ID[:], e.Stage.Step, e.Stage.Data, uint64(1)}, uint64(e.Level), e.Settings,
		[]any{e.History.Room, rules}, int64(e.ReapAsOf), e.Rewind, []any{e.Graft.Settings, grafted},
	}
}

func batchValue(b *Batch) any {
	txns := []any{}
	for _, x := range b.Txns {
		caller, ops := []any{}, []any{}
		for _, c := range x.Caller {
			caller = append(caller, []any{c.Scheme, c.ID})
		}
		for _, o := range x.Ops {
			list := []any{}
			for _, a := range o.ACL {
				list = append(list, []any{int64(a.Perms), a.Who.Scheme, a.Who.ID})
			}
			op := []any{uint64(o.Kind), o.Path, o.Data, int64(o.Mode), o.TTL.Milliseconds(), list,
				int64(o.Version), o.Timeout.Milliseconds()}
			if auto := o.AutoCreate; auto.Levels != 0 {
				op = append(op, int64(o.AsOf), uint64(o.Inherit), uint64(auto.Levels),
					uint64(auto.Inherit), map[bool]uint64{true: 1}[auto.Implicit])
			} else if o.AsOf != 0 {
				op = append(op, int64(o.AsOf))
			}
			ops = append(ops, op)
		}
		txn := []any{int64(x.Session), uint64(x.Request), caller, ops}
		if x.Note != "" {
			txn = append(txn, x.Note)
		}
		txns = append(txns, txn)
	}
	return []any{uint64(b.Origin.Member), uint64(b.Origin.Incarnation), b.First, txns}
}

// A short input that declares a huge array must not cause a large allocation.
func TestDecodeDoesNotTrustDeclaredLengths(t *testing.T) {
	claims := withEntryHeader([]byte{0x96, 0, 0xdd, 0x0f, 0xff, 0xff, 0xff, 0x94})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := DecodeEntry(claims)
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; err == nil || n > 64<<10 {
		t.Errorf("DecodeEntry allocated %d bytes for %d with error %v, want at most 64 KiB and an error",
			n, len(claims), err)
	}
}

// framed returns payload as a snapshot chunk.
func framed(payload []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload)))
	return append(binary.BigEndian.AppendUint32(b, crc32.Checksum(payload, castagnoli)), payload...)
}

// splitChunks returns the payloads of a snapshot of two chunks.
func splitChunks(raw []byte) (first, last []byte) {
	raw = raw[len(snapshotMagic):]
	n := 8 + binary.BigEndian.Uint32(raw)
	return raw[8:n], raw[n+8:]
}
