package servicescmd

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

func TestPrintInstancesFormatsAndEscapesTable(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := &servicejson.Service{Rule: "kept-cut", RuleWhy: "no member",
		Instances: []servicejson.Instance{
			{ID: "a:1", Address: "a:1", Weight: 1, Since: now.Add(-90 * time.Minute)},
			{ID: "b", Address: "b:1", Weight: 0.5, State: discovery.Draining,
				Since: now.Add(-72 * time.Hour), Why: "\x1b[2J"},
		}}
	var out strings.Builder
	if err := printInstances(&out, s, now); err != nil {
		t.Fatal(err)
	}
	const want = `kept-cut no member
ID   ADDRESS  STATE     SINCE  WEIGHT  WHY
a:1  a:1      passing   1h
b    b:1      draining  3d     0.5     "\x1b[2J"
`
	if out.String() != want {
		t.Errorf("\n%s\nwant\n%s", out.String(), want)
	}
}
