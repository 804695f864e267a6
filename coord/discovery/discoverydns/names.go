package discoverydns

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/discovery/catalog"
)

const zoneLabel = "zone"

// isProtocol reports whether label is _tcp or _udp (RFC 2782). Instances do not register a
// protocol, so both labels serve the same records.
func isProtocol(label string) bool { return label == "_tcp" || label == "_udp" }

// spellings are distinct service, zone or port names that are equal in DNS, which ignores case.
type spellings []string

// choose picks which of several names that differ only in case is served under their common DNS
// name: the only one, or else the lower-case one. It returns "" if there is none. The case of the
// query must not matter, because resolvers randomize it and caches ignore it.
func (s spellings) choose() (string, error) {
	if len(s) == 0 {
		return "", nil
	}
	if len(s) == 1 {
		return s[0], nil
	}
	if name := lower(s[0]); slices.Contains(s, name) {
		return name, nil
	}
	return "", errAmbiguous
}

// nameTable maps lower-case names to their spellings.
type nameTable map[string]spellings

func (t nameTable) add(name string) {
	if key := lower(name); !slices.Contains(t[key], name) {
		t[key] = append(t[key], name)
	}
}

// index maps DNS names to services. It is immutable.
type index struct {
	listing  *catalog.Listing
	services nameTable
	parents  map[string]bool // for service "com.example.api": "example.api" and "api"
	// exists replaces the other fields if there is no listing. See findUnlisted.
	exists func(service string) bool
}

// lookup returns the services that have the given lower-case name in DNS.
func (x *index) lookup(name string) (spellings, bool) {
	if x.exists != nil {
		return spellings{name}, x.exists(name)
	}
	services, ok := x.services[name]
	return services, ok
}

func newIndex(l *catalog.Listing) *index {
	x := &index{listing: l, services: make(nameTable, len(l.Names)), parents: make(map[string]bool)}
	for _, name := range l.Names {
		x.services.add(name)
		_, rest, dot := strings.Cut(lower(name), ".")
		for ; dot; _, rest, dot = strings.Cut(rest, ".") {
			x.parents[rest] = true
		}
	}
	return x
}

// target is a parsed query name. If it has no services, the name exists only as the parent of other
// names (an empty non-terminal).
type target struct {
	services spellings
	zone     string     // the client's zone, if specified
	srv      bool       // the name has a protocol label, and therefore only SRV records
	port     string     // a port name; empty for the instance's main port
	host     netip.Addr // valid if the name is that of a single instance
	unlisted bool       // the name was parsed without the list of services
}

// find parses the lower-case labels that precede the domain. ok is false for an unknown name.
func (x *index) find(labels []string) (t target, ok bool) {
	t, ok = x.findWithoutZone(labels)
	last := len(labels) - 1
	if ok || labels[last] != zoneLabel {
		return t, ok
	}
	if last == 0 {
		return target{}, true
	}
	t, ok = x.findWithoutZone(labels[:last-1])
	t.zone = labels[last-1]
	return t, ok
}

func (x *index) findWithoutZone(labels []string) (target, bool) {
	if len(labels) == 0 {
		return target{}, true
	}
	name := strings.Join(labels, ".")
	if services, ok := x.lookup(name); ok {
		return target{services: services}, true
	}
	if k := slices.IndexFunc(labels, isProtocol); k >= 0 {
		return x.findSRV(strings.Join(labels[:k], "."), strings.Join(labels[k+1:], "."))
	}
	if host := addressOf(labels[0]); host.IsValid() {
		services, ok := x.lookup(strings.Join(labels[1:], "."))
		return target{services: services, host: host}, ok
	}
	return target{}, x.parents[name]
}

// findSRV parses the parts of a name before and after its protocol label.
func (x *index) findSRV(before, after string) (target, bool) {
	if before == "" {
		_, ok := x.lookup(after)
		return target{}, ok || after == ""
	}
	port, ok := strings.CutPrefix(before, "_")
	if !ok {
		return target{}, x.parents[before] && after == ""
	}
	if after == "" {
		services, ok := x.lookup(port)
		return target{services: services, srv: true}, ok
	}
	services, ok := x.lookup(after)
	return target{services: services, srv: true, port: port}, ok
}

// hostLabel encodes an address as a label, such as 10-0-0-5.
func hostLabel(a netip.Addr) string {
	if a.Is4() {
		return strings.ReplaceAll(a.String(), ".", "-")
	}
	text := strings.ReplaceAll(a.String(), ":", "-")
	if text[0] == '-' { // a label must not begin or end with a hyphen
		text = "0" + text
	}
	if text[len(text)-1] == '-' {
		text += "0"
	}
	return text
}

// addressOf is the inverse of hostLabel. It returns the zero Addr for other labels.
func addressOf(label string) netip.Addr {
	if len(label) == 0 || label[0] == '_' || strings.IndexByte(label, '-') < 0 {
		return netip.Addr{}
	}
	a, err := netip.ParseAddr(strings.ReplaceAll(label, "-", "."))
	if err != nil {
		// returns the zero Addr on error
		a, _ = netip.ParseAddr(strings.ReplaceAll(label, "-", ":"))
	}
	return a
}

// lower is strings.ToLower for ASCII only, which is how DNS compares names.
func lower(s string) string {
	if !strings.ContainsFunc(s, isUpper) {
		return s
	}
	b := []byte(s)
	for i, c := range b {
		if isUpper(rune(c)) {
			b[i] = c + 'a' - 'A'
		}
	}
	return string(b)
}

func isUpper(c rune) bool { return 'A' <= c && c <= 'Z' }

// labelsOf splits a name into labels and decodes escapes such as \. and \032.
func labelsOf(name string) (labels []string) {
	if strings.IndexByte(name, '\\') < 0 {
		return strings.Split(name, ".")
	}
	var label []byte
	for i := 0; i < len(name); i++ {
		c := name[i]
		switch {
		case c == '.':
			labels, label = append(labels, string(label)), nil
			continue
		case c != '\\' || i+1 == len(name):
		case i+3 < len(name) && isDigit(name[i+1]) && isDigit(name[i+2]) && isDigit(name[i+3]):
			c = (name[i+1]-'0')*100 + (name[i+2]-'0')*10 + name[i+3] - '0'
			i += 3
		default:
			i++
			c = name[i]
		}
		label = append(label, c)
	}
	return append(labels, string(label))
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// escapeName converts a service name to presentation format. Its dots separate labels.
func escapeName(service string) string {
	var b strings.Builder
	for i := range len(service) {
		switch c := service[i]; {
		case c == '.', c == '-', c == '_', isDigit(c), 'a' <= c && c <= 'z', isUpper(rune(c)):
			b.WriteByte(c)
		default:
			b.Write([]byte{'\\', '0' + c/100, '0' + c/10%10, '0' + c%10})
		}
	}
	return b.String()
}
