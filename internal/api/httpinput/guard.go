// Package httpinput implements the rule that an HTTP endpoint honors its input or refuses it.
// Ignoring a parameter would return more than the client selected, or make a change that the client
// has ruled out, as with a misspelled dry run.
package httpinput

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// Guard wraps the handler of an endpoint below /v1, which an http.ServeMux must call. It responds
// with 400 to input that the handler would ignore. The handler can therefore rely on a well-formed
// query, in which a parameter has one value unless the table lets it repeat.
//
// A request that the table does not list passes, because its handler routes it further or responds
// with 404.
func Guard(next http.HandlerFunc) http.HandlerFunc {
	return guard(next, func(r *http.Request) error {
		in, listed := endpoints[r.Pattern]
		if !listed {
			method := strings.Replace(r.Method, http.MethodHead, http.MethodGet, 1)
			in, listed = endpoints[method+" "+r.URL.Path]
		}
		if !listed {
			return nil
		}
		return in.check(r)
	})
}

// GuardCommand wraps the handler of an AdminServer command that changes state. It ignores unknown
// parameters, as ZooKeeper does, unless they would limit the change.
func GuardCommand(next http.HandlerFunc) http.HandlerFunc {
	return guard(next, func(r *http.Request) error {
		query, err := parseQuery(r)
		if err != nil {
			return err
		}
		for name := range query {
			plain := strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name))
			if lists("dry dryrun seen path prefix overwrite", plain) {
				return fmt.Errorf("this command does not support the parameter %.64q: omit it to make the whole change anyway", name)
			}
		}
		return refuseConditions(r)
	})
}

func guard(next http.HandlerFunc, check func(*http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := check(r); err != nil {
			httpjson.Text(w, http.StatusBadRequest,
				fmt.Sprintf("%.16s %.256s: %v", r.Method, r.URL.EscapedPath(), err))
			return
		}
		next(w, r)
	}
}

// Param returns r.URL.Query().Get(name), for a name without special characters. Unlike that, it
// builds no map, which matters because several layers inspect each of thousands of long polls.
func Param(r *http.Request, name string) string {
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		key, value, _ := strings.Cut(pair, "=")
		if key, _ = url.QueryUnescape(key); key != name || strings.Contains(pair, ";") {
			continue
		}
		if value, err := url.QueryUnescape(value); err == nil {
			return value
		}
	}
	return ""
}

// Bool returns a boolean parameter, which [Guard] has validated.
func Bool(r *http.Request, name string) bool {
	on, _ := strconv.ParseBool(Param(r, name))
	return on
}

func (in Input) check(r *http.Request) error {
	query, err := parseQuery(r)
	if err != nil {
		return err
	}
	delete(query, "_") // clients add it to bypass caches
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if err := in.checkParameter(name, query[name]); err != nil {
			return err
		}
	}

	if !in.Body && hasBody(r) {
		return fmt.Errorf("this endpoint reads no request body: %s", in.usage())
	}
	if !in.Conditions && r.Method != http.MethodGet && r.Method != http.MethodHead {
		return refuseConditions(r)
	}
	return nil
}

func (in Input) checkParameter(name string, values []string) error {
	if !lists(in.single, name) && !lists(in.repeated, name) && !lists(in.booleans, name) {
		if hint := in.hints[name]; hint != "" {
			return fmt.Errorf("unknown parameter %q: %s; %s", name, hint, in.usage())
		}
		return fmt.Errorf("unknown parameter %.64q: %s", name, in.usage())
	}
	if !lists(in.repeated, name) && len(slices.Compact(values)) > 1 {
		return fmt.Errorf("the parameter %s has different values: pass only one", name)
	}
	// An empty boolean is refused too: it is an unset variable, or a bare name that means true.
	if lists(in.booleans, name) {
		if _, err := strconv.ParseBool(values[0]); err != nil {
			return fmt.Errorf("%s=%.64q: want true or false", name, values[0])
		}
	}
	return nil
}

// usage lists the valid parameters, for an error message.
func (in Input) usage() string {
	if names := in.Parameters(); len(names) > 0 {
		return "the valid query parameters are " + strings.Join(names, ", ")
	}
	return "this endpoint has no query parameters"
}

// parseQuery is like r.URL.Query, but fails instead of dropping a malformed parameter.
func parseQuery(r *http.Request) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("invalid query: %w: separate parameters with &, and percent-encode their values", err)
	}
	return query, nil
}

// hasBody reports whether r's body is not empty. It may consume the first byte.
func hasBody(r *http.Request) bool {
	if r.ContentLength >= 0 {
		return r.ContentLength > 0
	}
	_, err := io.ReadFull(r.Body, make([]byte, 1)) // a chunked body has no declared length
	return !errors.Is(err, io.EOF)
}

func refuseConditions(r *http.Request) error {
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if r.Header.Values(name) != nil {
			return fmt.Errorf("this endpoint does not support %s: omit it to make the change anyway", name)
		}
	}
	return nil
}
