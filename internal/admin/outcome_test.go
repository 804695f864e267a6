package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// /v1/outcome reports whether an earlier write was applied.
func TestOutcomeEndpointParsesQueryAndMapsErrorsToStatusCodes(t *testing.T) {
	t.Parallel()
	var gotQuery OutcomeQuery
	outcome, outcomeErr := Outcome{Fate: "applied", Zxid: 7}, error(nil)
	h, err := Handler(Config{Status: func() Status { return Status{} },
		Outcome: func(_ context.Context, q OutcomeQuery) (Outcome, error) {
			gotQuery = q
			return outcome, outcomeErr
		}})
	if err != nil {
		t.Fatal(err)
	}
	request := func(method, query string) (int, string) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/v1/outcome?"+query, nil))
		return w.Code, w.Body.String()
	}
	if code, body := request(http.MethodGet, "write=1-2-3&within=10m"); code != 200 ||
		!strings.Contains(body, `"zxid": 7`) ||
		gotQuery != (OutcomeQuery{Write: "1-2-3", Within: 10 * time.Minute}) {
		t.Errorf("GET = %d %s, query %+v, want 200 with zxid 7 for write 1-2-3", code, body, gotQuery)
	}
	if code, _ := request(http.MethodPost, "session=0x1000000a3ab0001&xid=9"); code != 200 ||
		gotQuery != (OutcomeQuery{Session: 0x1000000a3ab0001, Xid: 9, Settle: true}) {
		t.Errorf("POST = %d, query %+v, want 200 and a settling query by session", code, gotQuery)
	}
	for _, bad := range []string{"", "session=1", "xid=1", "session=x&xid=1",
		"session=574539671481136&xid=1", "session=1&xid=-1",
		"write=1-2-3&session=1", "write=1-2-3&within=-1s"} {
		if code, body := request(http.MethodGet, bad); code != 400 {
			t.Errorf("GET with %q = %d %s, want 400", bad, code, body)
		}
	}
	for want, err := range map[int]error{400: fmt.Errorf("%w: none", ErrBadRequest),
		503: errors.New("no majority")} {
		outcomeErr = err
		if code, body := request(http.MethodGet, "write=1-2-3"); code != want || !strings.Contains(body,
			err.Error()) {
			t.Errorf("GET = %d %s, want %d with the error", code, body, want)
		}
	}
}
