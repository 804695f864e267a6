package cli

import (
	"context"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// slowInput returns three bytes, and pauses before each.
type slowInput struct {
	fs.File
	pause time.Duration
	sent  int
}

func (in *slowInput) Close() error { return nil }

func (in *slowInput) Read(p []byte) (int, error) {
	if in.sent == 3 {
		return 0, io.EOF
	}
	time.Sleep(in.pause)
	in.sent++
	return copy(p, "x"), nil
}

// slowServer pauses after each read of a request, before its response, and within that.
type slowServer struct{ accept, respond, send time.Duration }

func (s slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	for {
		if _, err := r.Body.Read(make([]byte, 1)); err != nil {
			break
		}
		time.Sleep(s.accept)
	}
	time.Sleep(s.respond)
	return &http.Response{Body: &slowInput{pause: s.send}}, nil
}

func TestLongWaitIsNamedOnce(t *testing.T) {
	const (
		short, long = quietWait - time.Second, 3 * quietWait
		forServer   = "strata: waiting for the server at member:8080 to respond to POST /v1/restore\n"
	)
	for name, c := range map[string]struct {
		input  time.Duration
		server slowServer
		want   string
	}{
		"steady progress":  {short, slowServer{short, short, short}, ""},
		"stalled input":    {long, slowServer{}, "strata: waiting for input from stdin\n"},
		"stalled upload":   {0, slowServer{accept: long}, forServer},
		"no response":      {0, slowServer{respond: long}, forServer},
		"stalled download": {0, slowServer{send: long}, forServer},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				var stderr strings.Builder
				ctx := context.WithValue(t.Context(), effectKey{}, runningCommand{stderr: &stderr})
				r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://member:8080/v1/restore?wait=all",
					ReportInputWaits(&stderr, "stdin", &slowInput{pause: c.input}))
				if err != nil {
					t.Fatal(err)
				}
				response, err := reportingTransport{c.server}.RoundTrip(r)
				if err != nil {
					t.Fatal(err)
				}
				if body, err := io.ReadAll(response.Body); string(body) != "xxx" {
					t.Errorf("response = %q, %v, want xxx", body, err)
				}
				time.Sleep(long)
				if got := stderr.String(); got != c.want {
					t.Errorf("stderr = %q, want %q", got, c.want)
				}
			})
		})
	}
}
