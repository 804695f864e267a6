// Package httpwrite implements the rule that every HTTP write honors or refuses dry, dry-run, seen
// and If-Match. Ignoring one of them would make a change that the client has ruled out.
package httpwrite

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// handled lists the booleans and conditions that each endpoint's handler honors or refuses itself.
// A key is a method with a path or a pattern. An endpoint that is not listed handles none.
var handled = map[string][]string{
	"POST /v1/routes":          {"dry", "hide", "move", "discard-hidden"},
	"POST /v1/restore":         {"dry", "dry-run"},
	"POST /v1/restore/subtree": {"dry", "dry-run"},
	"POST /commands/restore":   {"dry", "dry-run"},
	"POST /commands/rest":      {"dry", "dry-run"},
	"PUT /v1/config/value":     {"seen", "If-Match"},
	"PUT /v1/config/rollback":  {"seen", "If-Match"},
	"DELETE /v1/tree":          {"below", "If-Match"},
	"DELETE /v1/sessions/{id}": {"wait"},
	"POST /v1/prepare-stop":    {"demote"},
	"POST /v1/members/{name}":  {"force"},
	"POST /v1/leave":           {"force"},

	"PUT /v1/services/{service}/{id}/drain":    {"force"},
	"DELETE /v1/services/{service}/{id}/drain": {"force"},
}

// Guard wraps the handler of a write, which an http.ServeMux must call. It responds with 400 if the
// request has a restriction that the handler would ignore, or an invalid boolean.
func Guard(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := check(r); err != nil {
			httpjson.Text(w, http.StatusBadRequest,
				fmt.Sprintf("%.16s %.256s: %v", r.Method, r.URL.EscapedPath(), err))
			return
		}
		next(w, r)
	}
}

func check(r *http.Request) error {
	const unsupported = "this endpoint does not support %s: omit it to make the change anyway"
	known := slices.Concat(handled[r.Pattern], handled[r.Method+" "+r.URL.Path])
	if r.Header.Values("If-Match") != nil && !slices.Contains(known, "If-Match") {
		return fmt.Errorf(unsupported, "If-Match")
	}

	// Query omits malformed parameters, so compare it with the raw text.
	query, raw := r.URL.Query(), "&"+strings.ReplaceAll(r.URL.RawQuery, ";", "&")
	for _, name := range append(known, "dry", "dry-run", "seen") {
		if strings.Count(raw, "&"+name+"=") > len(query[name]) {
			return fmt.Errorf("the parameter %s is malformed: separate parameters with &, and escape their values", name)
		}
		for _, text := range query[name] {
			on, err := strconv.ParseBool(cmp.Or(text, "false"))
			if name == "seen" {
				on, err = text != "", nil // its handler parses the number
			}
			switch {
			case err != nil:
				return fmt.Errorf("%s=%.64q: want true or false", name, text)
			case on && !slices.Contains(known, name):
				return fmt.Errorf(unsupported, name)
			case text != query.Get(name) && slices.Contains(known, name):
				return fmt.Errorf("the parameter %s has different values: pass only one", name)
			}
		}
	}
	return nil
}

// Bool returns a boolean parameter of a write. [Guard] validates it if handled lists it.
func Bool(r *http.Request, name string) bool {
	on, _ := strconv.ParseBool(r.URL.Query().Get(name))
	return on
}
