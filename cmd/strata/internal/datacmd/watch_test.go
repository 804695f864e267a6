package datacmd

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
)

func TestWatchPrintsMarksAsJSON(t *testing.T) {
	var out strings.Builder
	for _, e := range []data.Event{
		{Kind: data.Complete, Path: "/a", Hidden: 1, Last: true},
		{Kind: data.Deleted, Path: "/a/b"},
		{Kind: data.Deleted, Path: "/a", Last: true, Consistent: true, Zxid: 0x2a},
	} {
		if err := printEvent(&out, &e, "json"); err != nil {
			t.Fatal(err)
		}
	}
	const want = `{"event":"complete","path":"/a","hidden":1,"last":true}
{"event":"deleted","path":"/a/b"}
{"event":"deleted","path":"/a","last":true,"zxid":"0x2a"}
`
	if out.String() != want {
		t.Errorf("output:\n%swant:\n%s", &out, want)
	}
}

func TestWatchOmitsLargeValueFromJSON(t *testing.T) {
	var out strings.Builder
	e := data.Event{Kind: data.Present, Path: "/a"}
	e.Stat.DataLength = 5 << 20
	if err := printEvent(&out, &e, "json"); err != nil || strings.Contains(out.String(), `"value"`) {
		t.Errorf("output = %s, %v, want a record without a value", &out, err)
	}
}

func TestWatchDistinguishesLargeValueInText(t *testing.T) {
	const note = "(5242880 bytes, not shown)"
	for name, c := range map[string]struct {
		value string
		size  int
		want  string
	}{
		"large":                {"", 5 << 20, "present /a " + note + "\n"},
		"empty":                {"", 0, "present /a\n"},
		"same text as a value": {note, len(note), `present /a "` + note + "\"\n"},
		"other parentheses":    {"(x)", 3, "present /a (x)\n"},
	} {
		e := data.Event{Kind: data.Present, Path: "/a", Value: []byte(c.value)}
		e.Stat.DataLength = int32(c.size)
		if got := eventText(&e); got != c.want {
			t.Errorf("%s: line = %q, want %q", name, got, c.want)
		}
	}
}
