package admin

import (
	"cmp"
	"embed"
	"net/http"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

//go:embed page
var page embed.FS

// policy is the console's Content Security Policy. It allows requests only to this server, forbids
// framing, and prevents strings from being parsed as HTML.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// serveConsole serves the console's static files. They need no authorization because they contain
// no cluster data: the console fetches that with the user's own credentials.
func (h handler) serveConsole(w http.ResponseWriter, r *http.Request) {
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
	http.ServeFileFS(w, r, page, "page/"+cmp.Or(r.PathValue("file"), "index.html"))
}

// disk serves the member's Disk as JSON, or null if it is currently unknown.
func (h handler) disk(w http.ResponseWriter, _ *http.Request) {
	d, hangs := h.monitor.disk.get()
	if hangs > 0 {
		d = nil
	}
	httpjson.WriteIndented(w, d)
}

// root serves the console to browsers, and a list of endpoints to other clients.
func (h handler) root(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.Header.Get("Accept"), "text/html") {
		h.requireAllowedHost(http.HandlerFunc(h.serveConsole)).ServeHTTP(w, r)
		return
	}
	h.guarded(viewStatus, h.index, w, r)
}
