package httpinput

import (
	"net/http"
	"net/url"
	"testing"
)

func TestParamAgreesWithStandardParser(t *testing.T) {
	for _, query := range []string{
		"", "a", "a=", "a=1", "b=1&a=2&a=3", "a=&a=2", "ab=1&ba=2", "%61=1", "a=x+y%2F", "a=1=2",
		"a=%zz&a=2", "%zz=1&a=2", "a=1;b=2&a=3", "&&a=1&",
	} {
		r := &http.Request{URL: &url.URL{RawQuery: query}}
		if got, want := Param(r, "a"), r.URL.Query().Get("a"); got != want {
			t.Errorf("Param(%q, a) = %q, want %q", query, got, want)
		}
	}
}
