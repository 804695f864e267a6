package discovery

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Form is the format of an instance's znode data. Watchers read all formats. When registering,
// choose the format that the instance's non-Strata clients expect.
type Form uint8

const (
	// FormStrata is the JSON format described in the package documentation.
	FormStrata Form = iota
	// FormServerSet is the Twitter ServerSet format that Finagle and Aurora use. These clients
	// recognize only znode names like member_0000000001, so the default ID is a hash of the address
	// in that form.
	FormServerSet
	// FormCurator is the format of Curator's x-discovery. Meta is stored as the payload.
	FormCurator
	// FormSpring is Curator's format with the payload of Spring Cloud ZooKeeper.
	FormSpring
	// FormOther stands for data in an unknown format. The znode's name is used as the address.
	FormOther
)

var formNames = [...]string{"strata", "serverset", "curator", "spring", "other"}

func (f Form) String() string {
	if int(f) < len(formNames) {
		return formNames[f]
	}
	return "unknown"
}

// record is the JSON form of an instance in FormStrata. The fields after Meta are omitted when
// empty.
type record struct {
	Addr  string            `json:"addr"`
	ID    string            `json:"id,omitempty"`
	Meta  map[string]string `json:"meta,omitempty"`
	Ports map[string]int    `json:"ports,omitempty"`
	Load  float64           `json:"load,omitempty"`
	State string            `json:"state,omitempty"`
	Since string            `json:"since,omitempty"` // RFC 3339
	By    string            `json:"by,omitempty"`
	Why   string            `json:"why,omitempty"`
	TTL   string            `json:"ttl,omitempty"` // a duration such as 30s
}

// anyForm combines the JSON fields of all registration formats, so that one pass can decode any of
// them. Fields with the same name have the same meaning in every format.
type anyForm struct {
	record
	serverSet
	curator

	Addr *string `json:"addr"` // shadows record.Addr; nil if absent
}

// defaultID returns the znode name for an instance that has no ID.
func (i *Instance) defaultID() string {
	if i.Form != FormServerSet || i.Addr == "" {
		return i.Addr
	}
	h := fnv.New64a()
	h.Write([]byte(i.Addr)) // never fails: see hash.Hash
	return fmt.Sprintf("%s%010d", memberPrefix, h.Sum64()>>1)
}

// encode serializes i in the format that i.Form selects.
func encode(i *Instance, service string, born time.Time) ([]byte, error) {
	var value any
	switch i.Form {
	case FormStrata:
		value = recordOf(i)
	case FormServerSet, FormCurator, FormSpring:
		host, port, err := split(i.Addr)
		if err != nil {
			return nil, fmt.Errorf("the instance data format %v requires an address like 10.0.0.5:8080, got %q: %w",
				i.Form, i.Addr, tiers.ErrBadArguments)
		}
		if i.Form == FormServerSet {
			value = serverSetOf(i, host, port)
		} else {
			value = curatorOf(i, host, port, service, born)
		}
	default:
		return nil, fmt.Errorf("the instance data format %v requires Instance.Data: %w", i.Form, tiers.ErrBadArguments)
	}
	return json.Marshal(value)
}

func recordOf(i *Instance) *record {
	r := &record{Addr: i.Addr, Meta: i.Meta, Ports: i.Ports, By: i.By, Why: i.Why}
	if i.ID != i.Addr {
		r.ID = i.ID
	}
	if !math.IsNaN(i.Load) && !math.IsInf(i.Load, 0) {
		r.Load = i.Load
	}
	if !i.Since.IsZero() {
		r.Since = i.Since.Format(time.RFC3339Nano)
	}
	if i.State != Passing || r.Since != "" || i.By != "" || i.Why != "" {
		r.State = i.State.String()
	}
	if i.TTL > 0 {
		r.TTL = i.TTL.String()
	}
	return r
}

// decode parses a child znode of a service as an instance. The boolean result is false if the znode
// is not an instance. An instance with an unusable address is Critical, whatever its data
// specifies.
func decode(name string, data []byte) (i Instance, ok bool) {
	i = Instance{ID: name, Addr: name, Data: data, Form: FormOther, Weight: 1}
	x := parseForms(data)
	if x.Addr != nil {
		x.record.Addr = *x.Addr
	}
	switch {
	case x.record.Addr != "":
		x.record.applyTo(&i)
	case x.ID == name && x.Address == "" && x.ServiceType == "":
		x.record.applyTo(&i)
		if x.Addr != nil && !strings.Contains(name, ":") {
			i.noAddr = true // callers use its ID and metadata
			return i, true
		}
	case x.ServiceEndpoint != endpoint{}:
		x.serverSet.applyTo(&i)
	case (x.Port != nil || x.SSLPort != nil) && (x.Address != "" || x.ServiceType != ""):
		x.curator.applyTo(&i)
	case len(x.Vector) > 0:
		return i, false
	case len(data) > 0 && !strings.Contains(name, ":") && net.ParseIP(name) == nil:
		return i, true // application-defined data: callers in Go decode it themselves
	}
	i.flagUnusable()
	return i, true
}

// parseForms returns the known fields of data, or none if data is not a JSON object.
func parseForms(data []byte) (x anyForm) {
	if text := bytes.TrimLeft(data, " \t\r\n"); len(text) == 0 || text[0] != '{' {
		return x
	}
	var mismatch *json.UnmarshalTypeError // affects one field; the others are still valid
	if err := json.Unmarshal(data, &x); err != nil && !errors.As(err, &mismatch) {
		return anyForm{}
	}
	if mismatch != nil {
		x.readNumericWeight(data)
	}
	return x
}

// readNumericWeight adds a weight that data has as a JSON number, although metadata are strings.
func (x *anyForm) readNumericWeight(data []byte) {
	var untyped struct{ Meta, Metadata map[string]any }
	_ = json.Unmarshal(data, &untyped) // data is valid JSON, and a mismatch affects only its field
	if w, ok := untyped.Meta[metaWeight].(float64); ok {
		x.Meta[metaWeight] = strconv.FormatFloat(w, 'g', -1, 64)
	}
	if w, ok := untyped.Metadata[metaWeight].(float64); ok {
		x.Metadata[metaWeight] = strconv.FormatFloat(w, 'g', -1, 64)
	}
}

// setEndpoint sets the instance's address from a registration format with separate host and port
// fields. If these are incomplete and the znode name is a usable address, it keeps the name and
// returns false.
func (i *Instance) setEndpoint(host string, port int) bool {
	if (host == "" || !validPort(port)) && checkAddr(i.ID) == nil {
		return false
	}
	i.Addr = net.JoinHostPort(host, strconv.Itoa(port))
	return true
}

// applyTo copies the fields of a registration in Strata's own JSON format to the instance i.
func (r *record) applyTo(i *Instance) {
	i.Form, i.Meta, i.Load = FormStrata, r.Meta, max(r.Load, 0)
	if r.Addr != "" {
		i.Addr = r.Addr
	}
	for port, n := range r.Ports {
		if validPort(n) {
			i.setPort(port, n)
		}
	}
	i.State, i.By, i.Why = stateNamed(r.State), short(r.By, maxBy), short(r.Why, maxWhy)
	if since, err := time.Parse(time.RFC3339Nano, r.Since); err == nil {
		i.Since = sanitizeTime(since)
	}
	if ttl, err := time.ParseDuration(r.TTL); err == nil {
		i.TTL = max(ttl, 0)
	}
	i.loadMetaFields()
}

func (i *Instance) setPort(name string, port int) {
	if i.Ports == nil {
		i.Ports = make(map[string]int)
	}
	i.Ports[name] = port
}

// split parses a HOST:PORT address. Both parts are required.
func split(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err == nil && (n == 0 || host == "") {
		err = errors.New("the instance's data has no host or no port")
	}
	return host, int(n), err
}

func validPort(port int) bool { return port >= 1 && port <= math.MaxUint16 }
