package datacmd

import (
	"io"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/api"
)

func TestLocksMarksOnlyEndingSessions(t *testing.T) {
	list := api.LockList{Count: 1, Locks: []api.Lock{{
		Path:    "/locks/a",
		Holders: []api.Claimant{{Session: "0x1", Ending: true}},
		Waiting: []api.Claimant{{Session: "0x2"}},
	}}}
	var out strings.Builder
	if err := printLocks(&out, io.Discard, &list); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); !strings.Contains(text, "holds (ending)") || strings.Count(text, "ending") != 1 {
		t.Errorf("output = %q, want only the holder to be marked as ending", text)
	}
}
