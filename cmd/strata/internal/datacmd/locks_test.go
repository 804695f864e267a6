package datacmd

import (
	"io"
	"net/http"
	"net/http/httptest"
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
	if err := printLocks(&out, io.Discard, &list, ""); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); !strings.Contains(text, "holds (ending)") || strings.Count(text, "ending") != 1 {
		t.Errorf("output = %q, want only the holder to be marked as ending", text)
	}
}

func TestLocksNamesFilterThatMatchesNothing(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "{}")
	}))
	defer server.Close()
	for filter, want := range map[string]string{
		"":   "no locks found",
		"ls": `no lock's path contains "ls"`,
	} {
		var stderr strings.Builder
		cmd := NewLocks()
		cmd.SetErr(&stderr)
		cmd.SetArgs(strings.Fields(filter + " --admin " + server.URL))
		if err := cmd.Execute(); err != nil || !strings.Contains(stderr.String(), want) {
			t.Errorf("locks %s = %v, stderr %q, want %q", filter, err, &stderr, want)
		}
	}
}
