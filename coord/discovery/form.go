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

// Form is how an instance is written as a znode's data. Watchers read all of them; choose one for
// Register if programs of that kind have to find the instance.
type Form uint8

const (
	// FormStrata is the JSON of the package's doc. Release 0.1.0 reads it.
	FormStrata Form = iota
	// FormServerSet is that of Twitter's server sets, for Finagle and Aurora. They only see names
	// like member_0000000001, so the default ID is made of the address in that way.
	FormServerSet
	// FormCurator is that of Curator's x-discovery. Meta is the payload.
	FormCurator
	// FormSpring is Curator's with the payload of Spring Cloud ZooKeeper.
	FormSpring
	// FormOther: the data is in no form that is known here. The znode's name counts as the address.
	FormOther
)

var formNames = [...]string{"strata", "serverset", "curator", "spring", "other"}

func (f Form) String() string {
	if int(f) < len(formNames) {
		return formNames[f]
	}
	return "unknown"
}

// record is an instance in Strata's own form. What release 0.1.0 does not know comes after Meta,
// and is left out when it says nothing.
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
	TTL   string            `json:"ttl,omitempty"` // like 30s
}

// anyForm has the fields of all forms: their names differ, where they don't mean the same.
type anyForm struct {
	record
	serverSet
	curator

	Addr *string `json:"addr"` // shadows record.Addr; nil if absent
}

// defaultID is the znode's name for an instance without an ID.
func (i *Instance) defaultID() string {
	if i.Form != FormServerSet || i.Addr == "" {
		return i.Addr
	}
	h := fnv.New64a()
	h.Write([]byte(i.Addr)) // never fails: see hash.Hash
	return fmt.Sprintf("%s%010d", memberPrefix, h.Sum64()>>1)
}

// encode writes i in its Form.
func encode(i *Instance, service string, born time.Time) ([]byte, error) {
	var value any
	switch i.Form {
	case FormStrata:
		value = recordOf(i)
	case FormServerSet, FormCurator, FormSpring:
		host, port, err := split(i.Addr)
		if err != nil {
			return nil, fmt.Errorf("the form %v needs an address like 10.0.0.5:8080, not %q: %w",
				i.Form, i.Addr, tiers.ErrBadArguments)
		}
		if i.Form == FormServerSet {
			value = serverSetOf(i, host, port)
		} else {
			value = curatorOf(i, host, port, service, born)
		}
	default:
		return nil, fmt.Errorf("the form %v needs Data: %w", i.Form, tiers.ErrBadArguments)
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

// decode returns the instance that the znode called name represents. ok is false if it represents
// none. An instance with an unusable address is Critical, whatever its data specifies.
func decode(name string, data []byte) (i Instance, ok bool) {
	i = Instance{ID: name, Addr: name, Data: data, Form: FormOther, Weight: 1}
	x := parseForms(data)
	if x.Addr != nil {
		x.record.Addr = *x.Addr
	}
	switch {
	case x.record.Addr != "":
		x.record.tell(&i)
	case x.ID == name && x.Address == "" && x.ServiceType == "":
		x.record.tell(&i)
		if x.Addr != nil && !strings.Contains(name, ":") {
			return i, true // registered without an address: callers use its ID and metadata
		}
	case x.ServiceEndpoint != endpoint{}:
		x.serverSet.tell(&i)
	case (x.Port != nil || x.SSLPort != nil) && (x.Address != "" || x.ServiceType != ""):
		x.curator.tell(&i)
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
	return x
}

// setEndpoint sets the address from a form with separate host and port fields. If these are
// incomplete and the znode name is a usable address, it keeps the name and returns false.
func (i *Instance) setEndpoint(host string, port int) bool {
	if (host == "" || !validPort(port)) && checkAddr(i.ID) == nil {
		return false
	}
	i.Addr = net.JoinHostPort(host, strconv.Itoa(port))
	return true
}

// tell sets what r says of i.
func (r *record) tell(i *Instance) {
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
		i.Since = since
	}
	if ttl, err := time.ParseDuration(r.TTL); err == nil {
		i.TTL = max(ttl, 0)
	}
	i.heed()
}

func (i *Instance) setPort(name string, port int) {
	if i.Ports == nil {
		i.Ports = make(map[string]int)
	}
	i.Ports[name] = port
}

// split takes an address apart.
func split(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err == nil && (n == 0 || host == "") {
		err = errors.New("no host or no port")
	}
	return host, int(n), err
}

func validPort(port int) bool { return port >= 1 && port <= math.MaxUint16 }
