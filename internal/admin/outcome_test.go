package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// /v1/outcome reports whether an earlier write was applied.
func TestOutcomeEndpointParsesQueryAndMapsErrorsToStatusCodes(t *testing.T) {
	t.Parallel()
	var called string
	var outcomeErr error
	h := FakeHandler(t, Config{Status: func() Status { return Status{} },
		Node: FakeNode{Called: func(call string) error {
			called = call
			return outcomeErr
		}}.Open})
	request := func(method, query string) (int, string) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/v1/outcome?"+query, nil))
		return w.Code, w.Body.String()
	}
	for _, c := range []struct{ method, query, want string }{
		{http.MethodGet, "write=1-2-3&within=10m", "LookOutcome 1-2-3"},
		{http.MethodPost, "write=1-2-3", "Outcome 1-2-3"},
		{http.MethodGet, "session=0x1f&xid=9&within=10m", "OutcomeOf 0x1f 9 10m0s false"},
		{http.MethodPost, "session=0x1000000a3ab0001&xid=9", "OutcomeOf 0x1000000a3ab0001 9 0s true"},
	} {
		code, body := request(c.method, c.query)
		if code != 200 || !strings.Contains(body, `"zxid": 7`) || called != c.want {
			t.Errorf("%s %s = %d %s after %q, want 200 with zxid 7 after %q",
				c.method, c.query, code, body, called, c.want)
		}
	}
	for _, bad := range []string{"", "session=1", "xid=1", "session=x&xid=1",
		"session=574539671481136&xid=1", "session=1&xid=-1",
		"write=x", "write=1-2-3&session=1", "write=1-2-3&within=-1s"} {
		if code, body := request(http.MethodGet, bad); code != 400 {
			t.Errorf("GET with %q = %d %s, want 400", bad, code, body)
		}
	}
	for want, err := range map[int]error{400: fmt.Errorf("%w: none", tiers.ErrBadArguments),
		503: errors.New("no majority")} {
		outcomeErr = err
		if code, body := request(http.MethodGet, "write=1-2-3"); code != want || !strings.Contains(body,
			err.Error()) {
			t.Errorf("GET = %d %s, want %d with the error", code, body, want)
		}
	}
}

func TestOutcomeJSONNamesWriteAndTime(t *testing.T) {
	id, err := tiers.ParseWriteID("1-2-3")
	if err != nil {
		t.Fatal(err)
	}
	at := time.Unix(1, 0)
	got := outcomeJSON(&tiers.Outcome{Fate: tiers.FateApplied, Write: id, Time: at})
	if got.Write != "1-2-3" || got.Time == nil || !got.Time.Equal(at) {
		t.Errorf("outcomeJSON = %+v, want write 1-2-3 at %v", got, at)
	}
}
