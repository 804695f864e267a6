package protocol

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// These types have no Code method, so package wire handles them and their fields by reflection.
type (
	reflectedQuery     Query
	reflectedTxn       Txn
	reflectedEvent     Event
	reflectedUnchanged Unchanged
	reflectedTouch     TouchResponse
)

// recordTypes pairs each top-level record that has a Code method with its reflective twin.
var recordTypes = []struct{ coded, reflected reflect.Type }{
	{reflect.TypeFor[Query](), reflect.TypeFor[reflectedQuery]()},
	{reflect.TypeFor[Txn](), reflect.TypeFor[reflectedTxn]()},
	{reflect.TypeFor[Event](), reflect.TypeFor[reflectedEvent]()},
	{reflect.TypeFor[Unchanged](), reflect.TypeFor[reflectedUnchanged]()},
	{reflect.TypeFor[TouchResponse](), reflect.TypeFor[reflectedTouch]()},
}

// randomize fills v with values near the boundaries between msgpack's encodings.
func randomize(r *rand.Rand, v reflect.Value) {
	length := func() int {
		if r.IntN(400) == 0 {
			return 65535 + r.IntN(2)
		}
		return []int{0, 0, 1, 15, 16, 31, 32, 255, 256}[r.IntN(9)]
	}
	number := int64(1)<<[]int{0, 5, 7, 8, 15, 16, 31, 32, 63}[r.IntN(9)]*(1-2*r.Int64N(2)) +
		r.Int64N(3) - 1
	switch {
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				randomize(r, field)
			}
		}
	case v.CanInt():
		v.SetInt(number)
	case v.CanUint():
		v.SetUint(uint64(number))
	case v.Kind() == reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case v.Kind() == reflect.String:
		v.SetString(string(bytes.Repeat([]byte{byte(r.Uint32())}, length())))
	case r.IntN(4) == 0: // a nil slice
	case v.Type() == reflect.TypeFor[[]byte]():
		v.SetBytes(bytes.Repeat([]byte{byte(r.Uint32())}, length()))
	default:
		n := []int{0, 1, 2, 15, 16}[r.IntN(5)]
		if v.Type().Elem().Size() <= 8 {
			n = length()
		}
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range min(n, 2) {
			randomize(r, v.Index(i))
		}
	}
}

// checkDecoding checks that both codecs reject b, or decode the same record from it.
func checkDecoding(t *testing.T, coded, reflected reflect.Type, b []byte) {
	t.Helper()
	got, want := reflect.New(coded), reflect.New(reflected)
	err, wantErr := wire.Unmarshal(b, got.Interface()), wire.UnmarshalKept(b, want.Interface())
	if (err == nil) != (wantErr == nil) {
		t.Fatalf("decoding %v from %.200x: error = %v, want %v", coded, b, err, wantErr)
	}
	if err == nil && !reflect.DeepEqual(got.Interface(), want.Convert(got.Type()).Interface()) {
		t.Fatalf("decoding %v from %.200x = %.50v, want %.50v", coded, b, got, want)
	}
}

func TestCustomCodecMatchesReflectionCodec(t *testing.T) {
	for _, types := range recordTypes {
		for seed := range uint64(100) {
			r := rand.New(rand.NewPCG(seed, 0))
			record := reflect.New(types.coded)
			randomize(r, record.Elem())
			twin := record.Convert(reflect.PointerTo(types.reflected)).Interface()
			got, err := wire.Append(nil, record.Interface())
			want, wantErr := wire.Append(nil, twin)
			if err != nil || wantErr != nil || !bytes.Equal(got, want) {
				t.Fatalf("seed %d: encoding %v = %.200x, %v; want %.200x, %v",
					seed, types.coded, got, err, want, wantErr)
			}
			checkDecoding(t, types.coded, types.reflected, got)
			wide, err := wire.Marshal(twin) // integers have their full size
			if err != nil {
				t.Fatal(err)
			}
			checkDecoding(t, types.coded, types.reflected, wide)
			checkDecoding(t, types.coded, types.reflected, got[:r.IntN(len(got))])
			for range 10 {
				corrupt := bytes.Clone(got)
				corrupt[r.IntN(min(len(got), 1+r.IntN(400)))] = byte(r.Uint32())
				checkDecoding(t, types.coded, types.reflected, corrupt)
			}
		}
	}
}

func TestCodecAcceptsRecordsOfOtherReleases(t *testing.T) {
	older, newer := []any{"digest"}, []any{"ip", "::1", map[string]any{"a": []any{1.5}}, "b"}
	b, err := wire.Append(nil, []any{"/a", 1, 2, []any{older, newer}, true}, "next")
	if err != nil {
		t.Fatal(err)
	}
	got, next := Query{Trace: "previous"}, ""
	want := Query{Path: "/a", Want: 1, Session: 2, Fresh: true,
		Caller: []Identity{{Scheme: "digest"}, {Scheme: "ip", ID: "::1"}}}
	if err := wire.Unmarshal(b, &got, &next); err != nil || !reflect.DeepEqual(got, want) ||
		next != "next" {
		t.Errorf("Unmarshal() = %+v, %q, %v; want %+v, \"next\"", got, next, err, want)
	}
}

func TestCodecRejectsListOfEmptyRecords(t *testing.T) {
	b, err := wire.Append(nil, []any{0, 0, nil, make([]any, 100_000)})
	if err != nil {
		t.Fatal(err)
	}
	if err := wire.Unmarshal(b, new(Txn)); err == nil {
		t.Error("decoding 100,000 one-byte operations succeeded, want an error")
	}
}

// The member decodes requests from a buffer that it reuses.
func TestDecodedRequestDoesNotAliasFrame(t *testing.T) {
	want := Txn{Ops: []Op{{Path: "/a", Data: bytes.Repeat([]byte("x"), 5000)}}}
	b, err := wire.Append(nil, &want)
	if err != nil {
		t.Fatal(err)
	}
	var got Txn
	dec := wire.Decoder(b)
	got.Code(&dec)
	if clear(b); dec.Err() != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("transaction after its frame was overwritten = %.20v, %v", got, dec.Err())
	}
}

func FuzzCodeMatchesReflection(f *testing.F) {
	for i, types := range recordTypes {
		b, err := wire.Append(nil, reflect.New(types.reflected).Interface())
		if err != nil {
			f.Fatal(err)
		}
		f.Add(uint8(i), b)
	}
	f.Fuzz(func(t *testing.T, i uint8, b []byte) {
		// The codecs' limits on expansion differ slightly, and do not apply to such short messages.
		types := recordTypes[int(i)%len(recordTypes)]
		checkDecoding(t, types.coded, types.reflected, b[:min(len(b), 200)])
	})
}

func TestReadResponseNeedsNoAllocations(t *testing.T) {
	buffer, sent := make([]byte, 0, 1000), EncodeResponse(&tiers.Receipt{View: tiers.View{Data: make([]byte, 100)}}, nil)
	allocs := testing.AllocsPerRun(100, func() {
		enc := wire.Encoder(buffer)
		sent.Code(&enc)
		var got Response
		dec := wire.KeptDecoder(enc.Encoded())
		got.Code(&dec)
	})
	if allocs != 0 {
		t.Errorf("encoding and decoding a response made %v allocations, want 0", allocs)
	}
}
