package discoveryhttp

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/internal/text/confparse"
)

const (
	// maxBody limits the size of a registration request, in bytes.
	maxBody = 64 << 10
	// defaultTTL applies to registrations that specify no TTL. Other TTLs must be between minTTL
	// and maxTTL.
	defaultTTL     = 30 * time.Second
	minTTL, maxTTL = time.Second, 24 * time.Hour
	// minWeight and maxWeight bound an instance's load-balancing weight, as for
	// discovery.Instance.Weight.
	minWeight, maxWeight = 0.001, 1000
)

// request is the JSON body of a registration. Its field names match those of servicejson.Instance.
type request struct {
	ID       string         `json:"id"`
	Address  string         `json:"address"`
	State    string         `json:"state"`
	Why      string         `json:"why"`
	Ports    map[string]int `json:"ports"`
	Metadata metadata       `json:"metadata"`
	Weight   *float64       `json:"weight"`
	Zone     string         `json:"zone"`
	Version  string         `json:"version"`
	Load     float64        `json:"load"`
	TTL      string         `json:"ttl"`

	// These output-only fields are accepted and ignored, so that a client can PUT an Instance that
	// it received from GET.
	Ready any `json:"ready"`
	Since any `json:"since"`
	By    any `json:"by"`

	state discovery.State
	ttl   time.Duration
}

// metadata holds the metadata of a request. The values are strings, but the weight may be a number.
type metadata map[string]string

// UnmarshalJSON implements json.Unmarshaler.
func (m *metadata) UnmarshalJSON(text []byte) error {
	var values map[string]json.RawMessage
	if err := json.Unmarshal(text, &values); err != nil || values == nil {
		if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			mismatch.Field = "metadata" // package json adds no path to the error of an Unmarshaler
		}
		return err
	}
	*m = make(metadata, len(values))
	for key, raw := range values {
		var value string
		if err := json.Unmarshal(raw, &value); err != nil {
			if key != servicejson.MetaWeight {
				return fmt.Errorf("the value of %q in \"metadata\" must be a string", key)
			}
			value = string(raw) // validated by complete
		}
		(*m)[key] = value
	}
	return nil
}

// weight returns the weight in m, or NaN if that is not a number. ok is false if there is none.
func (m metadata) weight() (w float64, ok bool) {
	text, ok := m[servicejson.MetaWeight]
	w, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil {
		w = math.NaN()
	}
	return w, ok
}

// example is appended to errors about malformed request bodies.
const example = `want JSON like {"address": "10.0.0.5:9090", "zone": "b", "ttl": "30s"}`

// readRequest reads the body of a PUT. It may be empty if the instance's id is its address.
func readRequest(w http.ResponseWriter, r *http.Request) (*request, error) {
	control := http.NewResponseController(w)
	// If the ResponseWriter does not support deadlines, the server's own timeouts apply.
	_ = control.SetReadDeadline(time.Now().Add(maxPause))
	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err == nil { // on error, keep the deadline so that the server does not wait for the rest
		_ = control.SetReadDeadline(time.Time{})
	}
	switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
	case tooLarge:
		return nil, httpjson.Errorf(http.StatusRequestEntityTooLarge,
			"the request body exceeds %d bytes: a registration should contain only an address and brief metadata", maxBody)
	case err != nil:
		return nil, httpjson.BadRequest("read the request body: %w", err)
	}
	q := new(request)
	if len(bytes.TrimSpace(text)) > 0 {
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		if err = d.Decode(q); err == nil {
			if _, more := d.Token(); !errors.Is(more, io.EOF) {
				err = errors.New("unexpected data after the JSON object")
			}
		}
	}
	if err != nil {
		return nil, httpjson.BadRequest("%s: %s", explain(err), example)
	}
	return q, nil
}

// explain describes a JSON decoding error in terms of JSON types rather than Go types.
func explain(err error) string {
	kind, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return "invalid request body: " + strings.TrimPrefix(err.Error(), "json: ")
	}
	wanted := "a string"
	switch kind.Type.Kind() {
	case reflect.Int:
		wanted = "a whole number"
	case reflect.Float64:
		wanted = "a number"
	case reflect.Map, reflect.Struct:
		wanted = "an object"
	}
	field := "the body"
	if kind.Field != "" {
		field = strconv.Quote(kind.Field)
	}
	value, _, _ := strings.Cut(kind.Value, " ")
	return fmt.Sprintf("%s is %s, but must be %s", field, article(value), wanted)
}

func article(kind string) string {
	if kind == "array" || kind == "object" {
		return "an " + kind
	}
	return "a " + strings.Replace(kind, "bool", "boolean", 1)
}

// complete validates the request and fills in its defaults.
func (q *request) complete(id string) error {
	q.Ready, q.Since, q.By = nil, nil, nil
	if q.ID != "" && q.ID != id {
		return httpjson.BadRequest("the instance ID is %s in the URL, but %s in the body", id, q.ID)
	}
	q.ID = id
	q.Address = cmp.Or(q.Address, id)
	// Do not replace a wildcard host with the request's source address, which may be a proxy or a
	// NAT gateway.
	if err := discovery.CheckAddr(q.Address); err != nil {
		return httpjson.BadRequest("%v: %s", err, example)
	}
	for name, port := range q.Ports {
		if port < 1 || port > math.MaxUint16 {
			return httpjson.BadRequest("port %q is %d: want 1 to 65535", name, port)
		}
	}
	if w := q.Weight; w != nil && !(*w >= minWeight && *w <= maxWeight) {
		return httpjson.BadRequest(`invalid weight %v: want %v to %v; to stop traffic, set "state": "draining"`,
			*w, minWeight, maxWeight)
	}
	if w, ok := q.Metadata.weight(); ok && q.Weight == nil && !(w > 0) {
		return httpjson.BadRequest(`invalid weight %q in "metadata": want a number from %v to %v; to stop traffic, set "state": "draining"`,
			q.Metadata[servicejson.MetaWeight], minWeight, maxWeight)
	}
	if q.Load < 0 {
		return httpjson.BadRequest("invalid load %v: want 0 (idle) or more, where 1 is full capacity", q.Load)
	}
	if err := q.state.UnmarshalText([]byte(q.State)); err != nil || q.State != "" &&
		q.state.String() != q.State || q.state == discovery.Unreachable {
		return httpjson.BadRequest("invalid state %q: want passing, warning, starting, draining or critical",
			q.State)
	}
	q.ttl = defaultTTL
	if q.TTL != "" {
		var err error
		if q.ttl, err = confparse.ParseDuration(q.TTL); err != nil || q.ttl < minTTL || q.ttl > maxTTL {
			return httpjson.BadRequest("invalid ttl %q: want a duration from 1s to 24h, like 30s", q.TTL)
		}
	}
	return nil
}

// applyTo copies the request's attributes, except for its state, to i.
func (q *request) applyTo(i *discovery.Instance) {
	i.Ports, i.Load, i.TTL = q.Ports, q.Load, q.ttl
	// Request fields such as Zone and Version override metadata entries with the same keys.
	i.Meta = make(map[string]string, len(q.Metadata)+3)
	maps.Copy(i.Meta, q.Metadata)
	for name, value := range map[string]string{servicejson.MetaZone: q.Zone, servicejson.MetaVersion: q.Version} {
		if value != "" {
			i.Meta[name] = value
		}
	}
	if q.Weight != nil {
		i.Meta[servicejson.MetaWeight] = strconv.FormatFloat(*q.Weight, 'g', -1, 64)
	}

	// A request replaces the registration, but Update would keep the fields that Meta lacks.
	i.Zone, i.Version = i.Meta[servicejson.MetaZone], i.Meta[servicejson.MetaVersion]
	if _, ok := i.Meta[servicejson.MetaWeight]; !ok {
		i.Weight = 1
	}
}

// isReflectedIn reports whether instance i already shows the result of this registration request. A
// different state is accepted if an operator or a watcher set it.
func (q *request) isReflectedIn(i *discovery.Instance) bool {
	if i == nil || i.State == discovery.Unreachable { // a retained instance could otherwise match
		return false
	}
	var want discovery.Instance
	q.applyTo(&want)
	return (i.State == q.state || i.By != "") && i.Addr == q.Address && i.TTL == want.TTL &&
		i.Load == want.Load && maps.Equal(i.Ports, want.Ports) && maps.Equal(i.Meta, want.Meta)
}

// applyStateTo copies the request's state and reason to i.
func (q *request) applyStateTo(i *discovery.Instance) {
	i.State, i.Since, i.By, i.Why = q.state, time.Now(), "", q.Why
}

// same reports whether two requests are identical.
func (q *request) same(other *request) bool { return reflect.DeepEqual(q, other) }

// sameExceptLoad reports whether two requests differ at most in Load.
func (q *request) sameExceptLoad(other *request) bool {
	c := *q
	c.Load = other.Load
	return c.same(other)
}
