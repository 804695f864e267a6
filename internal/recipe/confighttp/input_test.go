package confighttp_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

func TestFailedUploadReportsItsCause(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		body   io.Reader
		status int
		text   string
	}{
		{bytes.NewReader(make([]byte, 64<<20+1)), http.StatusRequestEntityTooLarge, "limited to 64 MiB"},
		{io.MultiReader(bytes.NewReader(make([]byte, 64<<20+1))), http.StatusRequestEntityTooLarge, "limited to 64 MiB"},
		{iotest.ErrReader(io.ErrUnexpectedEOF), http.StatusBadRequest, "read the request body: unexpected EOF"},
		{
			iotest.ErrReader(httpjson.Errorf(http.StatusServiceUnavailable, "busy")),
			http.StatusServiceUnavailable, "read the request body: busy",
		},
	} {
		w := httptest.NewRecorder()
		f.handler.ServeHTTP(w,
			httptest.NewRequestWithContext(t.Context(), http.MethodPut, "/v1/config/value?path="+valuePath, c.body))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.text) {
			t.Errorf("PUT = %d %s, want %d with %q", w.Code, w.Body, c.status, c.text)
		}
	}
}

func TestOversizedUploadIsRefusedUnread(t *testing.T) {
	r := httptest.NewRequest(http.MethodPut, "/v1/config/value?path=/config/a", iotest.ErrReader(io.ErrClosedPipe))
	r.ContentLength = 64<<20 + 1
	w := httptest.NewRecorder()
	newFixture(t).handler.ServeHTTP(w, r)
	if w.Code != http.StatusRequestEntityTooLarge {
		t.Errorf("PUT = %d %s, want 413", w.Code, w.Body)
	}
}
