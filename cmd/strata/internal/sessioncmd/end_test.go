package sessioncmd

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestEndReportsZnodesAndWaits(t *testing.T) {
	const (
		ending = `{"session":"0x1f","remaining_ms":8700,"ephemerals":["/a\u001b"],"ephemeral_count":3}`
		plan   = "session 0x1f is no longer renewed, and ends in about 9s, when its lease has run out\n" +
			"  will delete \"/a\\x1b\"\n  and 2 more\n"
	)
	for name, test := range map[string]struct {
		flag          string
		first, second int // the statuses of the request and of the wait
		out, err      string
	}{
		"default":         {"-otext", 200, 200, plan + "session 0x1f has ended\n", ""},
		"no wait":         {"--no-wait", 200, 500, plan, ""},
		"ended meanwhile": {"-otext", 200, 410, plan + "session 0x1f has ended\n", ""},
		"lost quorum":     {"-otext", 200, 503, plan, "will end when its lease has run out"},
		"unknown":         {"-otext", 410, 200, "", "responded"},
		"no endpoint":     {"-otext", 404, 200, "", "has no endpoint"},
		"JSON": {"-ojson", 200, 200,
			`{"session":"0x1f","ended":true,"remaining_ms":0,"ephemerals":["/a\u001b"],"ephemeral_count":3}` + "\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodDelete || r.URL.Path != "/v1/sessions/0x1f" {
					t.Errorf("request = %s %s, want DELETE /v1/sessions/0x1f", r.Method, r.URL)
				}
				w.WriteHeader(map[string]int{"false": test.first, "true": test.second}[r.FormValue("wait")])
				io.WriteString(w, ending)
			}))
			defer member.Close()
			var out strings.Builder
			cmd := End()
			cmd.SilenceUsage, cmd.SilenceErrors = true, true
			cmd.SetOut(&out)
			cmd.SetArgs([]string{"31", "--admin", member.URL, test.flag})
			err := cmd.ExecuteContext(t.Context())
			if (err != nil) != (test.err != "") || err != nil && !strings.Contains(err.Error(), test.err) {
				t.Errorf("error = %v, want %q", err, test.err)
			}
			if out.String() != test.out {
				t.Errorf("output = %q, want %q", &out, test.out)
			}
		})
	}
}

// runEnd runs the command against a member that sends the given responses in turn. For a nil
// response, the member hangs.
func runEnd(t *testing.T, responses ...*admin.SessionEnd) error {
	c := &endCommand{output: "text"}
	c.send = func(ctx context.Context, _ tiers.SessionID, _ bool) (admin.SessionEnd, error) {
		if len(responses) == 0 {
			t.Fatal("the command has sent too many requests")
		}
		next := responses[0]
		responses = responses[1:]
		if next == nil {
			<-ctx.Done()
			return admin.SessionEnd{}, ctx.Err()
		}
		return *next, nil
	}
	return c.run(t.Context(), 31, io.Discard)
}

func TestEndFailsIfMemberStopsResponding(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const lease = time.Minute
		begun := time.Now()
		err := runEnd(t, &admin.SessionEnd{RemainingMS: lease.Milliseconds()}, nil, nil)
		if !errors.Is(err, errNoResponse) {
			t.Errorf("error = %v, want %v", err, errNoResponse)
		}
		if took, want := time.Since(begun), lease+2*responseTimeout; took != want {
			t.Errorf("the command took %v, want %v", took, want)
		}
	})
}

func TestEndKeepsWaitingWhileMemberResponds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		ending := &admin.SessionEnd{RemainingMS: 1000}
		if err := runEnd(t, ending, nil, ending, nil, ending, &admin.SessionEnd{Ended: true}); err != nil {
			t.Errorf("error = %v, want success after a prolonged lease", err)
		}
	})
}
