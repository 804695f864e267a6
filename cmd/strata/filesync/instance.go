package filesync

import (
	"net"
	"strconv"
	"strings"
	"unicode"

	"github.com/strata-coord/strata/coord/discovery"
)

// instance is a service instance in a template.
type instance struct{ *discovery.Instance }

// Port returns the port of the instance's address, or nil if it has none.
func (i instance) Port() any {
	_, port, _ := net.SplitHostPort(i.Addr)
	if n, err := strconv.Atoi(port); err == nil {
		return n
	}
	return nil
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
