package document

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"
)

const shortValue = 500 * time.Microsecond

type pointerMarshaler struct{ D time.Duration }

func (*pointerMarshaler) MarshalJSON() ([]byte, error) { return []byte(`{"D":500000}`), nil }

type countingMarshaler struct{ Calls *int }

func (m countingMarshaler) MarshalText() ([]byte, error) {
	*m.Calls++
	return []byte("text"), nil
}

// selfDecoding decodes itself with encoding/json, as a type that fills in defaults does.
type selfDecoding struct{ D time.Duration }

func (s *selfDecoding) UnmarshalJSON(data []byte) error {
	type plain selfDecoding
	return json.Unmarshal(data, (*plain)(s))
}

func TestShortDurationChangesOnlyItsOwnField(t *testing.T) {
	type timeout struct{ D time.Duration }
	type settings struct {
		timeout
		HTML    string `toml:"html" comment:"a comment"`
		Count   int
		Long    time.Duration
		Ignored time.Duration `json:"-" toml:"-"`
		Pointer *time.Duration
		Custom  pointerMarshaler // not addressable, so encoding/json ignores its method
		Counted countingMarshaler
		Any     any
		Tables  []timeout
		Inline  timeout `toml:",inline"`
		ByMonth map[time.Month]timeout
		ByAddr  map[netip.Addr]time.Duration
		Next    *settings
	}
	for f, marshal := range map[Format]func(any) ([]byte, error){JSON: json.Marshal, TOML: toml.Marshal} {
		calls := 0
		d := shortValue
		v := settings{timeout{d}, "<a>", 7, time.Second, d, &d, pointerMarshaler{d},
			countingMarshaler{&calls}, []any{1, d}, []timeout{{0}, {d}}, timeout{d},
			map[time.Month]timeout{time.May: {d}},
			map[netip.Addr]time.Duration{netip.IPv6Loopback(): d}, nil}
		got, err := Encode(v, f)
		if calls != 1 {
			t.Errorf("%s: calls of a marshaler = %d, want 1", f, calls)
		}
		bare, _ := marshal(v)
		if want := strings.ReplaceAll(string(bare), "500000", `"500µs"`); err != nil || string(got) != want {
			t.Errorf("Encode as %s = %s, %v, want %s", f, got, err, want)
		}
	}
}

func TestShortDurationIsFoundInEveryKindOfType(t *testing.T) {
	type timeout struct{ D time.Duration }
	type chain struct {
		Next *chain `json:",omitempty"`
		D    time.Duration
		Last string `json:",omitempty"`
	}
	type commented struct {
		Table timeout `toml:",commented"`
	}
	for _, c := range []struct {
		format Format
		value  any
		want   string
	}{
		{JSON, struct{ timeout }{timeout{1}}, `{"D":"1ns"}`},
		{JSON, [1]time.Duration{1}, `["1ns"]`},
		{JSON, chain{Next: &chain{D: 1}}, `{"Next":{"D":"1ns"},"D":0}`},
		{JSON, map[int]time.Duration{0: 0, 1: 1}, `{"0":0,"1":"1ns"}`},
		{JSON, map[time.Duration]int{1: 1, time.Millisecond: 2}, `{"1ns":1,"1000000":2}`},
		{TOML, &pointerMarshaler{1}, "D = \"1ns\"\n"},
		{TOML, commented{timeout{1}}, "# [Table]\n# D = 1\n"},
	} {
		if got, err := Encode(c.value, c.format); err != nil || string(got) != c.want {
			t.Errorf("Encode(%T) as %s = %q, %v, want %q", c.value, c.format, got, err, c.want)
		}
	}
}

func TestOutputOfMarshalerGetsNoUnit(t *testing.T) {
	got, err := Encode([]pointerMarshaler{{shortValue}}, JSON)
	if want := `[{"D":500000}]`; err != nil || string(got) != want {
		t.Errorf("Encode = %s, %v, want %s", got, err, want)
	}
}

func TestShortDurationsAreReadBack(t *testing.T) {
	type settings struct {
		Self    selfDecoding
		Quoted  time.Duration `json:",string"`
		Buckets map[time.Duration]time.Duration
		Tables  map[time.Duration]struct{ D time.Duration }
	}
	want := settings{selfDecoding{1}, 2, map[time.Duration]time.Duration{3: 4, time.Second: 5},
		map[time.Duration]struct{ D time.Duration }{6: {7}}}
	for _, f := range []Format{JSON, TOML} {
		data, err := Encode(want, f)
		if err != nil {
			t.Fatalf("Encode as %s: %v", f, err)
		}
		d, err := Parse(data, f)
		if err != nil {
			t.Fatalf("Parse(%s): %v", data, err)
		}
		var got settings
		if err := d.Decode(&got, true); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Decode(%s) = %+v, %v, want %+v", data, got, err, want)
		}
		if _, err := (Editor[settings]{Format: f}).Encode(want); err != nil {
			t.Errorf("Editor.Encode as %s: %v", f, err)
		}
	}
}

func TestEncodeDoesNotAllocatePerElementWithoutShortDuration(t *testing.T) {
	type server struct {
		Name    string
		Timeout time.Duration
	}
	servers := make([]server, 1000)
	for i := range servers {
		servers[i] = server{"name", time.Second}
	}
	if n := testing.AllocsPerRun(5, func() { _, _ = Encode(servers, JSON) }); n > 100 {
		t.Errorf("allocations for %d elements = %v, want at most 100", len(servers), n)
	}
}
