package httpapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/coord/config/confighttp"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// sendValue serves GET /v1/tree/value?path=PATH: the complete raw value. The ETag is the version
// that PUT /v1/config/value expects in its "seen" parameter.
func sendValue(w http.ResponseWriter, r *http.Request, t data.Tree) error {
	path := r.URL.Query().Get("path")
	if !tiers.ValidPath(path) {
		return fmt.Errorf("path=%q: %s: %w", path, pathcheck.Advice(path, "/config"),
			tiers.ErrBadArguments)
	}
	value, stat, err := data.Get(r.Context(), t, path)
	if err != nil {
		return err
	}
	version := confighttp.NumberOf(r.Context(), t, path, &stat)
	for name, value := range map[string]string{
		"Content-Type": "application/octet-stream", "Content-Disposition": "attachment",
		"Content-Length": strconv.Itoa(len(value)), "X-Content-Type-Options": "nosniff",
		"ETag": strconv.Quote(strconv.FormatInt(version, 10)), "Cache-Control": "no-store",
	} {
		w.Header().Set(name, value)
	}
	_, _ = w.Write(value) // fails only if the client disconnected
	return nil
}
