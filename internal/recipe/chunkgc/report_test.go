package chunkgc

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/membudget"
)

func TestOutlookNamesTimeOnlyIfRoomWillBeMade(t *testing.T) {
	const mib = 1 << 20
	chunk := membudget.Refusal{Growth: 40 << 10, Large: &membudget.LargeWrite{Store: "own"}}
	own := usage{store: "own", bytes: 2 * mib, need: 5 * mib}
	for name, c := range map[string]struct {
		report   report
		refusal  membudget.Refusal
		want     string
		promises bool
	}{
		"no large values": {refusal: chunk},
		"only the writer's upload": {
			report: report{uploads: []usage{own}}, refusal: chunk,
			want: "needs about 5.0 MiB, and at most 2.0 MiB will be free",
		},
		"too little history": {
			report: report{history: 3 * mib, droppable: mib, uploads: []usage{own}}, refusal: chunk,
			want: "at most 3.0 MiB will be free; the version history keeps 2.0 MiB",
		},
		"far above the budget": {
			report:  report{history: 9 * mib, droppable: 4 * mib},
			refusal: membudget.Refusal{Growth: 1, Free: -5 * mib, Large: chunk.Large},
			want:    "waiting will not help",
		},
		"enough history": {
			report: report{history: 9 * mib, droppable: 4 * mib, uploads: []usage{own}}, refusal: chunk,
			want: "up to about 6.0 MiB", promises: true,
		},
		"an earlier upload": {
			report: report{uploads: []usage{own, {store: "own", bytes: 4 * mib}}}, refusal: chunk,
			want: "4.0 MiB of unfinished uploads", promises: true,
		},
		"upload of another value": {
			report: report{uploads: []usage{{store: "other", bytes: 4 * mib}}}, refusal: chunk,
			want: "4.0 MiB of unfinished uploads", promises: true,
		},
		"small write behind an upload": {
			report: report{uploads: []usage{own}}, refusal: membudget.Refusal{Growth: 100},
			want: "2.0 MiB of unfinished uploads", promises: true,
		},
	} {
		got := c.report.outlook(c.refusal, time.Now())
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: outlook = %q, want %q", name, got, c.want)
		}
		if promises := strings.Contains(got, "minute"); promises != c.promises {
			t.Errorf("%s: outlook %q names a time = %v, want %v", name, got, promises, c.promises)
		}
	}
}
