// Package httpinput implements the rule that an HTTP endpoint honors its input or refuses it.
// Ignoring a parameter would return more than the client selected, or make a change that the client
// has ruled out, as with a misspelled dry run.
package httpinput

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// Input is what an endpoint reads from a request, apart from its path. The zero value accepts
// nothing.
type Input struct {
	// These fields list query parameters, separated by spaces.
	Single   string // have one value
	Repeated string // have any number of values
	Booleans string // have one value, which is true or false

	Body       bool
	Conditions bool // the write honors the headers If-Match and If-None-Match

	// Hints point parameters that clients know from elsewhere to this endpoint's equivalents.
	Hints map[string]string

	// Unchecked accepts any input, for clients that others have defined, such as browsers and
	// probes.
	Unchecked bool
	// Command is for an AdminServer command that changes state. It ignores unknown parameters, as
	// ZooKeeper does, unless they would limit the change.
	Command bool
}

// Parameters returns the names of the query parameters.
func (in *Input) Parameters() []string {
	return strings.Fields(in.Single + " " + in.Repeated + " " + in.Booleans)
}

// Check returns an error with status 400 if r has input that the endpoint would ignore. A handler
// can therefore rely on a well-formed query, in which a parameter has one value unless it may
// repeat.
func (in *Input) Check(r *http.Request) error {
	var err error
	switch {
	case in.Unchecked:
	case in.Command:
		err = checkCommand(r)
	default:
		err = in.check(r)
	}
	if err != nil {
		return httpjson.BadRequest("%.16s %.256s: %w", r.Method, r.URL.EscapedPath(), err)
	}
	return nil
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

// Bool returns a boolean parameter, which [Input.Check] has validated.
func Bool(r *http.Request, name string) bool {
	on, _ := strconv.ParseBool(Param(r, name))
	return on
}

func (in *Input) check(r *http.Request) error {
	query, err := parseQuery(r)
	if err != nil {
		return err
	}
	delete(query, "_")            // clients add it to bypass caches
	names := make([]string, 0, 8) // stays on the stack, unlike the result of slices.Sorted
	for name := range query {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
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

func (in *Input) checkParameter(name string, values []string) error {
	if !lists(in.Single, name) && !lists(in.Repeated, name) && !lists(in.Booleans, name) {
		if hint := in.Hints[name]; hint != "" {
			return fmt.Errorf("unknown parameter %q: %s; %s", name, hint, in.usage())
		}
		return fmt.Errorf("unknown parameter %.64q: %s", name, in.usage())
	}
	if !lists(in.Repeated, name) && len(slices.Compact(values)) > 1 {
		return fmt.Errorf("the parameter %s has different values: pass only one", name)
	}
	// An empty boolean is refused too: it is an unset variable, or a bare name that means true.
	if lists(in.Booleans, name) {
		if _, err := strconv.ParseBool(values[0]); err != nil {
			return fmt.Errorf("%s=%.64q: want true or false", name, values[0])
		}
	}
	return nil
}

func checkCommand(r *http.Request) error {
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
}

// usage lists the valid parameters, for an error message.
func (in *Input) usage() string {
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

// lists reports whether name is in a list that is separated by spaces.
func lists(names, name string) bool {
	for listed := range strings.FieldsSeq(names) {
		if listed == name {
			return true
		}
	}
	return false
}
