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
