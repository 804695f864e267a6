package httpapi

import (
	"net/http"
	"strings"
)

// Waits reports whether r is a long poll, an event stream or a lock request that may wait, at an
// endpoint that supports it.
func Waits(r *http.Request) bool {
	path := r.URL.Path
	supported := path == holderPath || path == "/v1/config/value" || path == "/v1/config/values" ||
		strings.HasPrefix(path, "/v1/services/")
	return supported && waitsForChange(r)
}
