package admin

import (
	"cmp"
	"embed"
	"fmt"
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
func serveConsole(w http.ResponseWriter, r *http.Request) {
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
func (h *handler) disk(w http.ResponseWriter, _ *http.Request) {
	d, hangs := h.monitor.disk.get()
	if hangs > 0 {
		d = nil
	}
	httpjson.WriteIndented(w, d)
}

// root serves the console to browsers, and the index of the endpoints to other clients.
func (h *handler) root(w http.ResponseWriter, r *http.Request) {
	if wantsConsole(r) {
		serveConsole(w, r)
		return
	}
	var index strings.Builder
	index.WriteString("strata")
	for _, s := range h.table() {
		fmt.Fprintf(&index, "\n\n%s:", s.title)
		for _, e := range s.rows {
			if e.doc != "" {
				method, path := e.methodAndPath()
				fmt.Fprintf(&index, "\n  %-7s %-36s %s", method, path, summarize(e.doc))
			}
		}
	}
	httpjson.Text(w, http.StatusOK, index.String())
}

func wantsConsole(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// summarize returns the first sentence of a row's description, which must contain no link.
func summarize(doc string) string {
	first, _, _ := strings.Cut(doc, ". ")
	return strings.ReplaceAll(strings.TrimSuffix(first, "."), "`", "")
}
