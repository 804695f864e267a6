package filesync

import (
	"net"
	"strconv"
	"strings"
	"unicode"

	"github.com/strata-coord/strata/coord/discovery"
)

// instance is a service instance in a template. Its methods replace the fields in which 0 stands
// for a missing value, because "default" keeps 0.
type instance struct{ *discovery.Instance }

// Port returns the port of the instance's address, or nil if it has none.
func (i instance) Port() any {
	_, port, _ := net.SplitHostPort(i.Addr)
	if n, err := strconv.Atoi(port); err == nil {
		return n
	}
	return nil
}

// Ports returns the named ports. With a map of integers, "index" would return 0 for a missing name.
func (i instance) Ports() map[string]any {
	if len(i.Instance.Ports) == 0 {
		return nil
	}
	ports := make(map[string]any)
	for name, port := range i.Instance.Ports {
		if port != 0 { // as in AddrOf
			ports[name] = port
		}
	}
	return ports
}

// TTL returns the instance's renewal deadline, or nil if it has none.
func (i instance) TTL() any {
	if i.Instance.TTL == 0 {
		return nil
	}
	return i.Instance.TTL
}

// fields returns the documented fields, which are all that an encoder writes. Others, such as Load,
// would reload the service whenever they change.
func (i instance) fields() map[string]any {
	meta := i.Meta
	if meta == nil {
		meta = map[string]string{}
	}
	return map[string]any{"ID": i.ID, "Addr": i.Addr, "Port": i.Port(), "Meta": meta,
		"Weight": spellFloat(i.Weight), "Zone": i.Zone, "Version": i.Version, "Retained": i.Retained()}
}

// fitsOnOneLine reports whether the address has no line break or other control character. Package
// discovery does not check the address of every form of instance.
func (i instance) fitsOnOneLine() bool {
	return !strings.ContainsFunc(i.Addr, func(r rune) bool { return !unicode.IsGraphic(r) })
}
