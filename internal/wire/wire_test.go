package wire_test

import (
	"bytes"
	"reflect"
	"runtime"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/strata-coord/strata/internal/wire"
)

type part struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Number   uint64
}

type oldRecord struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	ID       [16]byte
	Parts    []part
	Ages     []int64
	One      part
	At       time.Duration
	Data     []byte
	Here     bool `msgpack:"-"`
}

type laterPart struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Number   uint64
	More     string
}

type laterRecord struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	ID       [16]byte
	Parts    []laterPart
	Ages     []int64
	One      laterPart
	At       time.Duration
	Data     []byte
	Flag     bool
	Map      map[string][]int
}

func example() oldRecord {
	return oldRecord{Name: "one", ID: [16]byte{1, 2},
		Parts: []part{{Name: "a", Number: 1}, {Name: "b", Number: 1 << 40}},
		Ages:  []int64{-1, 2}, One: part{Name: "c"}, At: time.Second, Data: []byte("data")}
}

func exampleLater() laterRecord {
	return laterRecord{Name: "one", ID: [16]byte{1, 2},
		Parts: []laterPart{{Name: "a", Number: 1, More: "x"}, {Name: "b", Number: 1 << 40, More: "y"}},
		Ages:  []int64{-1, 2}, One: laterPart{Name: "c", More: "z"}, At: time.Second, Data: []byte("data"),
		Flag: true, Map: map[string][]int{"x": {1, 2}, "y": nil}}
}

func marshal(t *testing.T, values ...any) []byte {
	t.Helper()
	b, err := wire.Marshal(values...)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The encoding is plain msgpack, in which data has been stored since release 0.1.0.
func TestEncodingMatchesFirstRelease(t *testing.T) {
	want := example()
	b := marshal(t, &want)
	plain, err := msgpack.Marshal(&want)
	if err != nil || !bytes.Equal(b, plain) {
		t.Fatalf("Marshal() = %x, want msgpack's %x (error %v)", b, plain, err)
	}
	var got oldRecord
	if err := wire.Unmarshal(b, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("Unmarshal() = %+v, %v; want %+v", got, err, want)
	}
	got = oldRecord{}
	if err := msgpack.Unmarshal(marshal(t, &want, &part{Name: "behind"}), &got); err != nil ||
		!reflect.DeepEqual(got, want) {
		t.Fatalf("msgpack.Unmarshal with a trailing value = %+v, %v; want %+v", got, err, want)
	}
}

func TestAppendEncodesCompactlyAfterPrefix(t *testing.T) {
	want, trailing := example(), part{Name: "behind"}
	b, err := wire.Append([]byte("head"), &want, &trailing)
	if err != nil || !bytes.HasPrefix(b, []byte("head")) {
		t.Fatalf("Append() = %q, %v; want the prefix kept", b, err)
	}
	if long := marshal(t, &want, &trailing); len(b)-4 >= len(long) {
		t.Errorf("Append wrote %d bytes, want fewer than Marshal's %d", len(b)-4, len(long))
	}
	var got oldRecord
	var second part
	if err := wire.Unmarshal(b[4:], &got, &second); err != nil || second != trailing ||
		!reflect.DeepEqual(got, want) {
		t.Errorf("Unmarshal() = %+v, %+v, %v; want the appended values", got, second, err)
	}
	if _, err := wire.Append(nil, func() {}); err == nil {
		t.Error("Append of a function succeeded, want an error")
	}
	if b, err := wire.Append(nil, "later"); err != nil || string(b) != "\xa5later" {
		t.Errorf("Append after an error = %q, %v; want only the new string", b, err)
	}
}

// A byte slice that makes up most of the message is not copied. Smaller ones are.
func TestUnmarshalKeptAliasesOnlyDominantField(t *testing.T) {
	for _, size := range []int{0, 1, 100, 5000} {
		want := example()
		want.Data = bytes.Repeat([]byte("x"), size)
		b := marshal(t, &want)
		var got oldRecord
		if err := wire.UnmarshalKept(b, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("data of %d bytes: UnmarshalKept() = %+v, %v; want the original", size, got, err)
		}
		at := bytes.Index(b, []byte("xxxxxxxx"))
		if size > 8 {
			b[at] = 'y'
		}
		if shared := size > 0 && got.Data[0] == 'y'; shared != (size == 5000) {
			t.Errorf("data of %d bytes aliases the message = %v, want the opposite", size, shared)
		}
		if err := wire.UnmarshalKept(b[:len(b)-1], &got); err == nil {
			t.Error("UnmarshalKept of a truncated message succeeded, want an error")
		}
	}
}

func TestRecordsOfOtherReleasesDecode(t *testing.T) {
	long, short := exampleLater(), example()
	var read oldRecord
	if err := wire.Unmarshal(marshal(t, &long), &read); err != nil || !reflect.DeepEqual(read, short) {
		t.Errorf("a later release's record = %+v, %v; want %+v", read, err, short)
	}
	want := exampleLater()
	want.Flag, want.Map, want.One.More, want.Parts[0].More, want.Parts[1].More = false, nil, "", "", ""
	got := laterRecord{Flag: true, Map: map[string][]int{"left": nil}} // missing fields must be reset
	if err := wire.Unmarshal(marshal(t, &short), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("an earlier release's record = %+v, %v; want %+v", got, err, want)
	}
}

func TestMissingValuesAreZeroedAndExtraOnesIgnored(t *testing.T) {
	one, two := example(), part{Name: "two", Number: 2}
	var first oldRecord
	second, third := part{Name: "left"}, []part{{Name: "left"}}
	err := wire.Unmarshal(marshal(t, &one, &two), &first, &second, &third)
	if err != nil || !reflect.DeepEqual(first, one) || second != two || third != nil {
		t.Fatalf("Unmarshal() = %+v, %+v, %+v, %v; want two values and nil", first, second, third, err)
	}
	if err := wire.Unmarshal(marshal(t, &one, &two, 3, "four"), &first, &second); err != nil ||
		second != two {
		t.Fatalf("Unmarshal with extra values = %+v, %v; want %+v", second, err, two)
	}
	if err := wire.Unmarshal(nil, &first); err == nil {
		t.Error("Unmarshal of an empty message succeeded, want an error")
	}
}

// Skipping a value that is nested a million levels deep must not overflow the stack.
func TestDeeplyNestedIsSkipped(t *testing.T) {
	b := marshal(t, &part{Name: "x"})
	b[0]++ // add a field to the array header
	b = append(append(b, bytes.Repeat([]byte{0x91}, 1<<20)...), 0xc0)
	var p part
	if err := wire.Unmarshal(append(b, 0xa1, 'y'), &p, new(string)); err != nil || p.Name != "x" {
		t.Fatalf("Unmarshal() = %+v, %v; want name x", p, err)
	}
}

// FuzzUnmarshal checks that decoding never panics, that both decoders agree, and that decoded
// values round-trip.
func FuzzUnmarshal(f *testing.F) {
	long, short := exampleLater(), example()
	for _, v := range []any{&long, &short, &part{Name: "x"}, nil, 1} {
		b, err := wire.Marshal(v, "behind")
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var x, again oldRecord
		var trailing string
		err := wire.Unmarshal(b, &x, &trailing)
		if kept := wire.UnmarshalKept(b, &again, &trailing); (kept == nil) != (err == nil) ||
			err == nil && !reflect.DeepEqual(again, x) {
			t.Fatalf("%x: Unmarshal = %+v (%v), but UnmarshalKept = %+v (%v)", b, x, err, again, kept)
		}
		if err != nil {
			return
		}
		first := marshal(t, &x, trailing)
		if err := wire.Unmarshal(first, &again, &trailing); err != nil {
			t.Fatalf("%x decodes, but its re-encoding does not: %v", b, err)
		}
		if second := marshal(t, &again, trailing); !bytes.Equal(first, second) {
			t.Fatalf("re-encoding is unstable: %x, then %x", first, second)
		}
	})
}

// The decoded size of a message is proportional to its length.
func TestEmptyRecordsCannotAmplifyMemory(t *testing.T) {
	many := make([]part, 100_000)
	b := marshal(t, many)
	var got []part
	if err := wire.Unmarshal(b, &got); err != nil || len(got) != len(many) {
		t.Errorf("Unmarshal() = %d records, %v; want %d", len(got), err, len(many))
	}
	emptyRecords := append([]byte{0xdd, 0, 16, 0, 0}, bytes.Repeat([]byte{0x90}, 1<<20)...)
	var grown []laterRecord
	if err := wire.Unmarshal(emptyRecords, &grown); err == nil || cap(grown) > 1<<16 {
		t.Errorf("Unmarshal of empty records allocated %d and returned %v, want at most 65536 and an error", cap(grown), err)
	}
	if err := wire.Unmarshal(emptyRecords[:200], &grown); err == nil {
		t.Error("Unmarshal of a truncated list succeeded, want an error")
	}
}

func TestClaimedListLengthIsNotPreallocated(t *testing.T) {
	for _, into := range []any{new([]int64), new([]uint32), new([]string), new([][]byte),
		new([]part)} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := wire.Unmarshal([]byte("\xdd\x7f\xff\xff\xff\xc0\xc0"), into)
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; err == nil || took > 1<<20 {
			t.Errorf("Unmarshal into %T allocated %d bytes and returned %v, want at most 1 MiB and an error", into, took, err)
		}
	}
}

func TestClaimedByteLengthIsNotPreallocated(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := wire.Unmarshal([]byte("\xc6\x10\x00\x00\x00"), new([]byte))
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; err == nil || took > 1<<20 {
		t.Errorf("Unmarshal allocated %d bytes and returned %v, want at most 1 MiB and an error", took, err)
	}
}
