package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"
)

func decodeText(text string, f Format, into any) error {
	d, err := Parse([]byte(text), f)
	if err != nil {
		return err
	}
	return d.Decode(into, false)
}

func TestParseHandlesSyntaxEdgeCasesAndLimits(t *testing.T) {
	for _, c := range []struct {
		format     Format
		text, want string
	}{
		{YAML, "a: &a {x: 1, z: 1}\nb: {x: 2, <<: [*a, {z: 3}]}", "map[a:map[x:1 z:1] b:map[x:2 z:1]]"},
		{YAML, "%YAML 1.1\n---\na: 1\n---\n", "map[a:1]"},
		{YAML, "# c\n%YAML 1.2\n---\na: no\n...\n", "map[a:no]"},
		{YAML, `{"\/": "\ud83c\udf89"}`, "map[/:🎉]"},
		{YAML, "a: 18446744073709551615", "map[a:18446744073709551615]"},
		{YAML, "1: a\n'1': b", "line 2: 1: duplicate key"},
		{YAML, "a:\u00a01\nb: 2", "(line 1 contains a no-break space, U+00A0)"},
		{TOML, "a =\u00a01", "(line 1 contains a no-break space, U+00A0)"},
		{YAML, "a: &a [*a]", "line 1: " + errDepth.Error()},
		{TOML, strings.Repeat("a.", 2000) + "a = 1", errDepth.Error()},
		{JSON, `{"a": {"x": 1}, "a": {}}`, "map[a:map[]]"},
		{DotEnv, "A=pa$5W0RD # x # y\nB=\"${A}\\n\\\"\"\nC='$A'\nD=",
			"map[A:pa$5W0RD B:pa$5W0RD\n\" C:$A D:]"},
		{DotEnv, "A=x\n" + strings.Repeat("A=$A$A\n", 60), errExpansion.Error()},
		{YAML, "- &a " + strings.Repeat("x", 1e4) + strings.Repeat("\n- *a", 2000), errExpansion.Error()},
	} {
		d, err := Parse([]byte(c.text), c.format)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(d.Value())
		}
		if !strings.HasSuffix(got, c.want) {
			t.Errorf("%.80q: got %.300q, want %q", c.text, got, c.want)
		}
	}
}

func TestRedactOmitsContent(t *testing.T) {
	for f, text := range map[Format]string{
		JSON: "{\n\"secret\": \"secret\"}", YAML: "\nsecret: !!int secret", TOML: "\nsecret = secret",
		DotEnv: "\nsecret='secret",
	} {
		err := fmt.Errorf("secret: %w", decodeText(text, f, new(map[string]int)))
		if got, _ := Redact(err); got != "invalid "+strings.ToUpper(string(f))+" at line 2" {
			t.Errorf("Redact(%v) = %q, want only the format and line 2", err, got)
		}
	}
	if got, ok := Redact(errors.New("secret")); ok || got != "" {
		t.Errorf("Redact of another error = %q, %v; want an empty string and false", got, ok)
	}
}

func TestTOMLTablesMatchLibrary(t *testing.T) {
	lines := []string{"[a]", "[a.b]", "[a.b.c]", "[[a]]", "[[a.b]]", "[b]", "a = 1_0", "b = [{c = 0x1}]",
		"a.b = 1.5", "b.c = 2020-01-02", "b.c.d = true", "a = {b.c = 'x'}", "c = []", "d = 01"}
	r := rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		text := ""
		for range 1 + r.IntN(5) {
			text += lines[r.IntN(len(lines))] + "\n"
		}
		var got, want map[string]any
		err, wantErr := decodeText(text, TOML, &got), toml.Unmarshal([]byte(text), &want)
		if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(got, want) {
			t.Fatalf("%s\ngot %v, %v\nwant %v, %v", text, got, err, want, wantErr)
		}
	}
}

type Embedded struct{ Inner int }

type hostList []string

func (h hostList) MarshalYAML() (any, error) { return strings.Join(h, "+"), nil }
func (h *hostList) UnmarshalYAML(text []byte) error {
	*h = strings.Split(strings.TrimSpace(string(text)), "+")
	return nil
}

type allTypes struct {
	Embedded `yaml:",inline"`
	Renamed  string `json:"other_name"`
	Skipped  int    `json:"-" toml:"-"`
	Quoted   int64  `json:",string"`
	Pointer  *bool
	Bytes    []byte
	Floats   [3]float64
	Codes    map[int]string
	Untyped  any
	Time     time.Time
	Wait     time.Duration
	Addr     netip.Addr
	Hosts    hostList
	Strings  []string
}

func sampleOfAllTypes() allTypes {
	return allTypes{Embedded{1}, "x", 2, 1 << 60, new(true), []byte{1, 255},
		[3]float64{1, 1e-9, 1e30}, map[int]string{404: "a"}, []any{1, -1, 1.5, "s"},
		time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC), time.Minute, netip.MustParseAddr("192.0.2.1"),
		hostList{"a", "b"}, []string{"", "007", "yes", "a: b", "a\nb\n", "🎉", "null", "it's", " a"}}
}

// goccy/go-yaml 1.19.2 wrote the first file for the sample, and read both files as the sample.
func TestEncodingInteroperatesWithGoccyYAML(t *testing.T) {
	theirs, err1 := os.ReadFile("testdata/goccy-wrote.yaml")
	readable, err2 := os.ReadFile("testdata/goccy-read.yaml")
	ours, err3 := Editor[allTypes]{Format: YAML}.Encode(sampleOfAllTypes())
	var got allTypes
	if err := errors.Join(err1, err2, err3, decodeText(string(theirs), YAML, &got)); err != nil {
		t.Fatal(err)
	}

	want := sampleOfAllTypes()
	want.Skipped, want.Untyped = 0, []any{uint64(1), int64(-1), 1.5, "s"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("Decode = %+v, want %+v", got, want)
	}
	if !bytes.Equal(ours, readable) {
		t.Errorf("Encode = %s, want %s", ours, readable)
	}
}

// Other applications, and the values that release 0.2.0 stored, use these libraries directly.
func TestEncodingInteroperatesWithJSONAndTOMLLibraries(t *testing.T) {
	value := sampleOfAllTypes()
	for f, library := range map[Format]struct {
		marshal   func(any) ([]byte, error)
		unmarshal func([]byte, any) error
	}{
		JSON: {json.Marshal, json.Unmarshal}, TOML: {toml.Marshal, toml.Unmarshal},
	} {
		theirs, err1 := library.marshal(value)
		ours, err2 := Editor[allTypes]{Format: f}.Encode(value)
		var want, upgraded, downgraded allTypes
		err := errors.Join(err1, err2, library.unmarshal(theirs, &want),
			decodeText(string(theirs), f, &upgraded), library.unmarshal(ours, &downgraded))
		if err != nil || !reflect.DeepEqual(upgraded, want) || !reflect.DeepEqual(downgraded, want) {
			t.Errorf("%s: %v\nwant %+v\nnew reader %+v\nold reader %+v", f, err, want, upgraded, downgraded)
		}
	}
}

func TestStringsRoundTrip(t *testing.T) {
	parts := []string{"a", " ", "\n", "\n", "\t", "\r", "\x00", "\ufeff", "\u2028", "\u0085", "#",
		": ", "- ",
		"'", `"`, `\`, "$A", "0", "1e3", "~", "---", "🎉", "<<", "\xff"}
	r := rand.New(rand.NewPCG(2, 2))
	for range 2000 {
		s := ""
		for range r.IntN(6) {
			s += parts[r.IntN(len(parts))]
		}
		for _, f := range []Format{YAML, DotEnv} {
			if f == DotEnv && (strings.Contains(s, "\x00") || strings.Contains(s, "\xff")) {
				continue
			}
			var got map[string]string
			text, err := Encode(map[string]string{"A": s, "B": s}, f)
			if err = errors.Join(err, decodeText(string(text), f, &got)); err != nil || got["B"] != s {
				t.Fatalf("%s: %q became %q: %v", f, s, got["B"], err)
			}
		}
	}
}
