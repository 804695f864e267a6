package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPreviewComparesBoundedTexts(t *testing.T) {
	for _, c := range []struct {
		name, split, body string
		status            int
		wantEnd           string
	}{
		{"change", "3", "é\nb\n", 200, "@@ -1 +1 @@\n-é\n+b\n"},
		{"no change", "0", "", 200, ""},
		{"long diff", "0", strings.Repeat("a\n", maxPreviewLines), 200, "+a\n@ lines not shown: 3\n"},
		{"no split", "", "a", 400, "size in bytes\n"},
		{"negative split", "-1", "a", 400, "size in bytes\n"},
		{"split after the end", "2", "a", 400, "size in bytes\n"},
		{"too large", "0", strings.Repeat("a", maxPreviewBytes+1), 400, "too large\n"},
	} {
		w := httptest.NewRecorder()
		previewEdit(w, httptest.NewRequest(http.MethodPost, "/page/diff?split="+c.split, strings.NewReader(c.body)))
		if w.Code != c.status || !strings.HasSuffix(w.Body.String(), c.wantEnd) {
			t.Errorf("%s: response = %d %.200q, want %d ending in %q", c.name, w.Code, w.Body, c.status, c.wantEnd)
		}
	}
}
