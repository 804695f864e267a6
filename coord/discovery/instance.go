package discovery

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Instance is one place where a service is offered.
type Instance struct {
	ID string // unique in the service; default Addr. It names the znode: no "/"
	// Addr is the HOST:PORT that callers connect to. Register and Update replace a wildcard host,
	// as in ":80" or "[::]:80", with an address of this host, and reject other addresses that fail
	// [CheckAddr]. Watchers report such an address as Critical and never pick it. For DNS clients,
	// an IP address or a qualified host name without a port is also accepted.
	Addr string
	Meta map[string]string // what else clients should know. Shared: not to be changed
	// the znode's data. Register writes it as it is when it is set, else in the Form. Shared
	Data []byte

	// Check makes the registration follow the instance's health: see [Check]. Watch leaves it
	// empty.
	Check Check

	// Ports are further ports of the same host, by name, such as "admin". See [Instance.AddrOf].
	// Shared: not to be changed.
	Ports map[string]int
	// Weight says how many calls the instance gets, beside the others: one of 0.1 gets a tenth of
	// the calls of one of 1. Default 1; from 0.001 to 1000. It is also in Meta, as "weight".
	Weight float64
	// Zone says where the instance is: callers can prefer their own. Also in Meta, as "zone".
	Zone string
	// Version is that of the program. Also in Meta, as "version".
	Version string
	// Load is what the instance has reported: see [Registration.Report]. 0: idle, or not known.
	Load float64

	// State says whether to use the instance.
	State State
	Since time.Time // when State began, by the clock of who says so. Zero: not known
	By    string    // who says so. Empty: the program that registered the instance
	Why   string    // for people. May be empty

	// Form is that of Data: FormStrata by default.
	Form Form
	// TTL is for an instance that others keep registered, as long as its program renews it at least
	// that often: see package discoveryhttp. 0: its program does so itself.
	TTL time.Duration

	lost   bool // it is not registered any more, and kept all the same: see Rule
	marked bool // this caller does not reach it: see Confirm
	kept   bool // it is ready although it is Unreachable: see KeptLost
}

// Ready reports whether callers send requests to the instance: its state takes calls, or it is kept
// by the rule [KeptLost].
func (i *Instance) Ready() bool { return i.kept || i.State.TakesCalls() }

// Retained reports whether the instance is in a [Set] although its registration was lost.
func (i *Instance) Retained() bool { return i.lost }

// AddrOf returns the address of a port in Ports, host:port; empty if there is none of that name.
// The port without a name is that of Addr.
func (i *Instance) AddrOf(port string) string {
	if port == "" {
		return i.Addr
	}
	host, _, err := net.SplitHostPort(i.Addr)
	n := i.Ports[port]
	if err != nil || n == 0 {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(n))
}

// Names in Meta of what has a field too. Programs of release 0.1.0, and those of other languages,
// have it there.
const (
	metaZone    = "zone"
	metaVersion = "version"
	metaWeight  = "weight"
)

const (
	minWeight = 0.001
	maxWeight = 1000
)

// complete fills in the defaults, encodes Data, and tells what is wrong with i. old is what i was
// before a change, or zero. service is the name of the service's znode, and born the time of the
// first registration.
func (i *Instance) complete(old *Instance, service string, born time.Time) error {
	if i.ID == "" {
		i.ID = i.defaultID()
	}
	switch {
	case i.ID == "":
		return fmt.Errorf("an instance needs an Addr or an ID: %w", tiers.ErrBadArguments)
	case strings.ContainsAny(i.ID, "/\x00") || i.ID == "." || i.ID == "..":
		return fmt.Errorf("instance id %q can't name a znode: %w", i.ID, tiers.ErrBadArguments)
	case old.ID != "" && old.ID != i.ID:
		return fmt.Errorf("the id of instance %q can't be changed: register another one: %w",
			old.ID, tiers.ErrBadArguments)
	}
	for name, port := range i.Ports {
		if port < 1 || port > math.MaxUint16 {
			return fmt.Errorf("port %q of instance %q is %d: want 1 to 65535: %w", name, i.ID,
				port, tiers.ErrBadArguments)
		}
	}
	i.Meta, i.Ports = maps.Clone(i.Meta), maps.Clone(i.Ports)
	i.By, i.Why = short(i.By, maxBy), short(i.Why, maxWhy)
	if !i.Since.IsZero() {
		i.Since = stamp(i.Since)
	}
	if err := i.settle(old); err != nil {
		return err
	}
	if i.Data != nil {
		i.Data, i.Form = bytes.Clone(i.Data), FormOther
		return nil
	}
	data, err := encode(i, service, born)
	if err != nil {
		return fmt.Errorf("encode instance %s: %w", i.ID, err)
	}
	i.Data = data
	return nil
}

// settle makes the fields agree with Meta. What differs from old counts; a field before Meta.
func (i *Instance) settle(old *Instance) error {
	settled := func(field, was *string, name string) {
		if *field == *was {
			*field = i.Meta[name]
		}
		i.note(name, *field)
	}
	settled(&i.Zone, &old.Zone, metaZone)
	settled(&i.Version, &old.Version, metaVersion)
	switch {
	case i.Weight == old.Weight:
		i.Weight = weightOf(i.Meta[metaWeight])
		return nil
	case i.Weight == 0:
		i.Weight = 1
	case !(i.Weight >= minWeight && i.Weight <= maxWeight):
		return fmt.Errorf("the weight of instance %q is %v: want %v to %v; to take an instance "+
			"out of use, drain it: %w", i.ID, i.Weight, minWeight, maxWeight,
			tiers.ErrBadArguments)
	}
	if i.Weight != weightOf(i.Meta[metaWeight]) {
		i.note(metaWeight, strconv.FormatFloat(i.Weight, 'g', -1, 64))
	}
	return nil
}

// note sets an entry of Meta, which is i's own; an empty value removes it.
func (i *Instance) note(name, value string) {
	switch {
	case i.Meta[name] == value:
	case value == "":
		delete(i.Meta, name)
	case i.Meta == nil:
		i.Meta = map[string]string{name: value}
	default:
		i.Meta[name] = value
	}
}

// weightOf reads a weight from Meta; 1 if that says none.
func weightOf(text string) float64 {
	if text == "" {
		return 1
	}
	w, err := strconv.ParseFloat(text, 64)
	if err != nil || !(w > 0) {
		return 1
	}
	return min(max(w, minWeight), maxWeight)
}

// heed sets the fields by Meta, for an instance that was read.
func (i *Instance) heed() {
	i.Zone, i.Version = i.Meta[metaZone], i.Meta[metaVersion]
	i.Weight = weightOf(i.Meta[metaWeight])
}

// clone returns a copy that a caller may change.
func (i *Instance) clone() Instance {
	c := *i
	c.Meta, c.Ports = maps.Clone(i.Meta), maps.Clone(i.Ports)
	if c.Data = nil; i.Form == FormOther {
		c.Data = bytes.Clone(i.Data)
	}
	return c
}
