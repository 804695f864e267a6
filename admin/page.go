package admin

import (
	"embed"
	"net/http"
	"strings"

	"github.com/strata-coord/strata/internal/httpjson"
)

//go:embed page
var page embed.FS

// policy lets the page load and ask nothing but this listener, be in no frame of another one, and
// make no markup out of text.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// showPage answers a browser. The files say nothing of the cluster: the page asks for that with the
// rights of whoever looks at it.
func (h handler) showPage(w http.ResponseWriter, r *http.Request) {
	for name, value := range map[string]string{
		"Content-Security-Policy":      policy,
		"X-Frame-Options":              "DENY",
		"X-Content-Type-Options":       "nosniff",
		"Referrer-Policy":              "no-referrer",
		"Cross-Origin-Opener-Policy":   "same-origin",
		"Cross-Origin-Resource-Policy": "same-origin",
		"Cache-Control":                "no-cache",
	} {
		w.Header().Set(name, value)
	}
	file := r.PathValue("file")
	if file == "" {
		file = "index.html"
	}
	http.ServeFileFS(w, r, page, "page/"+file)
}

// disk answers with the member's Disk; null: it is not known now.
func (h handler) disk(w http.ResponseWriter, _ *http.Request) {
	d, hangs := h.door.disk.get()
	if hangs > 0 {
		d = nil
	}
	httpjson.WriteIndented(w, d)
}

// root answers browsers with the page, and all others with the list of paths.
func (h handler) root(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.Header.Get("Accept"), "text/html") {
		h.ownHost(http.HandlerFunc(h.showPage)).ServeHTTP(w, r)
		return
	}
	h.guarded(Reads, h.index, w, r)
}
