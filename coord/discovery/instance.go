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

// Instance describes one endpoint of a service.
type Instance struct {
	ID string // unique within the service, without "/"; names the znode; defaults to Addr
	// Addr is the HOST:PORT that callers connect to. Register and Update replace a wildcard host,
	// as in ":80" or "[::]:80", with an address of this host, and reject other addresses that fail
	// [CheckAddr]. Watchers report such an address as Critical and never pick it. For DNS clients,
	// an IP address or a qualified host name without a port is also accepted.
	Addr string
	Meta map[string]string // application metadata; shared, so it must not be modified
	// Data is the raw data of the instance's znode. If it is set, Register writes it verbatim;
	// otherwise Register encodes the instance in the format that Form selects. It is shared and
	// must not be modified.
	Data []byte

	// Check is the health check that Register runs for the instance. It is empty in instances that
	// a Watcher returns.
	Check Check

	// Ports holds additional named ports on the same host, such as "admin"; see [Instance.AddrOf].
	// It is shared and must not be modified.
	Ports map[string]int
	// Weight is the instance's relative share of the requests, from 0.001 to 1000. If it is
	// unset in a new registration, it is 1. It is mirrored in Meta["weight"]. Setting either to 0,
	// or the latter to text that is not a number, is refused. A 0 that another client has stored is
	// read as 0.001.
	Weight float64
	// Zone is the instance's location, such as an availability zone, for callers that use [InZone].
	// It is mirrored in Meta["zone"].
	Zone string
	// Version is the version of the application. It is mirrored in Meta["version"].
	Version string
	// Load is the load that [Registration.Report] last published, rounded to two decimal places. It
	// is 0 if the instance is idle or reports no load.
	Load float64

	// State is the instance's health, which determines whether it receives requests.
	State State
	Since time.Time // when State was set, by the setter's clock; zero if unknown
	By    string    // who set State; empty if the registering application did
	Why   string    // optional human-readable reason for State

	// Form is the format in which the instance is stored in its znode. The default is [FormStrata].
	Form Form
	// TTL is the renewal deadline of an instance that a server keeps registered on the
	// application's behalf; see package discoveryhttp. It is 0 if the application holds the
	// registration itself.
	TTL time.Duration

	written time.Time // of the znode, by the member's or the watcher's clock; zero if unknown

	lost   bool // no longer registered, but still used; see KeptLost
	marked bool // fails this caller's own check; see Confirm
	kept   bool // treated as ready although it is Unreachable; see KeptLost
	noAddr bool // registered without an address, so Addr holds the ID
}

// Ready reports whether the instance receives requests. That normally depends on its state, but an
// Unreachable instance can be a last resort; see [KeptLost]. To judge a service's health, use
// [State.TakesCalls] instead.
func (i *Instance) Ready() bool { return i.kept || i.State.TakesCalls() }

// Retained reports whether the instance is no longer registered, but still used. See [KeptLost].
func (i *Instance) Retained() bool { return i.lost }

// lastChange returns a time since which the instance has been registered in its current state.
// Since alone can precede the registration, or come from a slow clock.
func (i *Instance) lastChange() time.Time {
	if i.written.After(i.Since) {
		return i.written
	}
	return i.Since
}

// Host returns the host part of Addr, which may lack a port. It returns "" if the instance has no
// address.
func (i *Instance) Host() string {
	if host, _, err := net.SplitHostPort(i.Addr); err == nil {
		return host
	}
	if i.noAddr || !i.isHostOnly() {
		return ""
	}
	return i.Addr
}

// AddrOf returns the host:port address of a named port in Ports, or "" if there is no such port.
// AddrOf("") returns Addr.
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

// These Meta keys mirror fields of Instance, for clients in other languages.
const (
	metaZone    = "zone"
	metaVersion = "version"
	metaWeight  = "weight"
)

const (
	minWeight = 0.001
	maxWeight = 1000
)

// complete validates the instance, applies defaults and encodes its Data. It is passed the instance
// before the update (zero for a new one), the name of the service's znode, and the time of the
// first registration.
func (i *Instance) complete(old *Instance, service string, born time.Time) error {
	if i.ID == "" {
		i.ID = i.defaultID()
	}
	switch {
	case i.ID == "":
		return fmt.Errorf("an instance needs an Addr or an ID: %w", tiers.ErrBadArguments)
	case strings.ContainsAny(i.ID, "/\x00") || i.ID == "." || i.ID == "..":
		return fmt.Errorf("instance ID %q is not a valid znode name: %w", i.ID,
			tiers.ErrBadArguments)
	case old.ID != "" && old.ID != i.ID:
		return fmt.Errorf("cannot change the ID of instance %q: register a new instance: %w",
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
	if err := i.syncMeta(old); err != nil {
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

// syncMeta keeps the fields Zone, Version and Weight equal to their copies in Meta. Whichever of
// the two the update has changed wins; if it changed both, the field wins. A missing copy is
// restored, so that an update that replaces Meta keeps the fields.
func (i *Instance) syncMeta(old *Instance) error {
	settled := func(field, was *string, name string) {
		if value, ok := i.Meta[name]; ok && *field == *was {
			*field = value
		}
		i.setMeta(name, *field)
	}
	settled(&i.Zone, &old.Zone, metaZone)
	settled(&i.Version, &old.Version, metaVersion)

	mirrored := i.weightInMeta()
	if text, ok := i.Meta[metaWeight]; i.Weight == old.Weight && (ok || i.Weight == 0) {
		if !(mirrored > 0) {
			return fmt.Errorf("the weight in the metadata of instance %q is %q: want a number from %v to %v; to stop requests to an instance, drain it: %w", i.ID, text, minWeight, maxWeight,
				tiers.ErrBadArguments)
		}
		i.Weight = clampWeight(mirrored)
		return nil
	}
	if !(i.Weight >= minWeight && i.Weight <= maxWeight) {
		return fmt.Errorf("the weight of instance %q is %v: want %v to %v; to stop requests to an instance, drain it: %w", i.ID, i.Weight, minWeight, maxWeight,
			tiers.ErrBadArguments)
	}
	if i.Weight != mirrored {
		i.setMeta(metaWeight, strconv.FormatFloat(i.Weight, 'g', -1, 64))
	}
	return nil
}

// setMeta sets an entry of Meta, or removes it if value is empty. i.Meta must not be shared.
func (i *Instance) setMeta(name, value string) {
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

// weightInMeta returns the weight in Meta: 1 if there is none, and NaN if it is not a number.
func (i *Instance) weightInMeta() float64 {
	text, ok := i.Meta[metaWeight]
	if !ok {
		return 1
	}
	w, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil {
		return math.NaN()
	}
	return w
}

func clampWeight(w float64) float64 { return min(max(w, minWeight), maxWeight) }

// loadMetaFields sets Zone, Version and Weight from Meta after decoding.
func (i *Instance) loadMetaFields() {
	i.Zone, i.Version = i.Meta[metaZone], i.Meta[metaVersion]
	i.Weight = 1
	if w := i.weightInMeta(); !math.IsNaN(w) {
		i.Weight = clampWeight(w)
	}
}

// clone returns a copy of i that the caller may modify.
func (i *Instance) clone() Instance {
	c := *i
	c.Meta, c.Ports = maps.Clone(i.Meta), maps.Clone(i.Ports)
	c.Data = nil
	if i.Form == FormOther {
		c.Data = bytes.Clone(i.Data)
	}
	return c
}
