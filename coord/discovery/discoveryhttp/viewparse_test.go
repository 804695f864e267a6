package discoveryhttp

import (
	"maps"
	"net/http"
	"net/url"
	"testing"
)

// An accepted selection has every meta parameter, and its cache key identifies it.
func FuzzParseView(f *testing.F) {
	for _, query := range []string{"", "meta=a=1&meta=b=%26=", "meta=a=1&meta=a=2", "meta=%"} {
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, query string) {
		r := &http.Request{URL: &url.URL{RawQuery: query}}
		v, err := parseView(r, "api")
		if err != nil {
			return
		}
		if want := len(r.URL.Query()["meta"]); len(v.Selection) != want {
			t.Errorf("parseView(%q) selects %v, want %d keys", query, v.Selection, want)
		}
		decoded, err := url.ParseQuery(v.Selection.String())
		same := func(values []string, value string) bool { return values[0] == value }
		if err != nil || !maps.EqualFunc(decoded, v.Selection, same) {
			t.Errorf("the cache key of %#v decodes to %v, %v", v.Selection, decoded, err)
		}
	})
}
