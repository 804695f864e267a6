package tiers

import (
	"net/netip"
	"strconv"
	"strings"
)

// MaxACL is the maximum number of entries in a znode's ACL, counted after each "auth" entry has
// been replaced by the caller's identities. The limit bounds the cost of a permission check, which
// scans all entries.
const MaxACL = 1000

// Inheritance selects how a new znode's ACL is derived from its parent's; see [Op.Inherit]. The
// znode gets the parent's entries, and a client that may not create children of the parent never
// gains a permission. Below an open parent, the znode is open.
type Inheritance uint8

const (
	// InheritNone uses Op.ACL unchanged, as ZooKeeper does.
	InheritNone Inheritance = iota
	// InheritOwned also lets the creator read and write the znode, and create and delete its
	// children. It suits values, lock requests and registrations.
	InheritOwned
	// InheritShared grants those permissions to every client that may create children of the
	// parent. It suits znodes that any of several peers may create first, such as a lock's queue.
	InheritShared
)

// Admits reports whether an ACL entry for this identity applies to a caller with the given
// identities. It does not consider superusers, who need no entry; see [IsSuper].
func (who Identity) Admits(caller []Identity) bool {
	if who.Scheme == "world" {
		return who.ID == "anyone"
	}
	for _, c := range caller {
		switch {
		case c.Scheme != who.Scheme:
		case c.ID == who.ID:
			return true
		case who.Scheme == "sasl" && c.ID == "super": // ZooKeeper's SASL superuser
			return true
		case who.Scheme == "ip":
			if n, ok := ParseNetwork(who.ID); ok && n.Contains(ParseAddress(c.ID)) {
				return true
			}
		}
	}
	return false
}

// Tag returns an identity that labels the caller, for example as the author in a znode's version
// history. A tag grants no permissions and is not authenticated: any caller can claim any tag.
func Tag(name string) Identity { return Identity{Scheme: "tag", ID: name} }

// Anyone is the anonymous identity, world:anyone. A caller whose only identity is Anyone sees only
// world-readable znodes, even when its request passes through a more privileged process such as an
// agent.
var Anyone = Identity{Scheme: "world", ID: "anyone"}

// IsAnyone reports whether [Anyone] is the caller's only identity.
func IsAnyone(caller []Identity) bool { return len(caller) == 1 && caller[0] == Anyone }

// IsSuper reports whether the caller has the superuser identity, which passes every ACL check.
func IsSuper(caller []Identity) bool {
	for _, c := range caller {
		if c.Scheme == "super" && c.ID == "" {
			return true
		}
	}
	return false
}

// ParseNetwork parses the ID of an ACL entry in the "ip" scheme: an IPv4 or IPv6 address, or a
// network written as ADDRESS/BITS. Address bits beyond the prefix are ignored, and IPv4-mapped IPv6
// addresses are treated as IPv4. As in ZooKeeper, IPv4 octets are decimal even if they have leading
// zeros.
func ParseNetwork(id string) (n netip.Prefix, ok bool) {
	addr, bits, prefixed := strings.Cut(id, "/")
	a := parseIPv4(addr)
	if !a.IsValid() {
		a = ParseAddress(addr)
		if !a.IsValid() || strings.IndexByte(addr, '%') >= 0 {
			return netip.Prefix{}, false
		}
	}
	length := a.BitLen()
	if prefixed {
		var err error
		length, err = strconv.Atoi(bits)
		if strings.IndexByte(addr, ':') >= 0 && a.Is4() {
			length -= 96
		}
		if err != nil || length < 0 || length > a.BitLen() {
			return netip.Prefix{}, false
		}
	}
	n, err := a.Prefix(length)
	return n, err == nil
}

// ParseAddress parses a caller's address for [netip.Prefix.Contains]. IPv4-mapped IPv6 becomes
// IPv4, and zones are dropped. Anything else becomes the zero Addr, which no network contains.
func ParseAddress(id string) netip.Addr {
	a, err := netip.ParseAddr(id)
	if err != nil {
		return netip.Addr{}
	}
	return a.Unmap().WithZone("")
}

// parseIPv4 parses four dot-separated decimal octets. It returns the zero Addr if s is malformed.
func parseIPv4(s string) netip.Addr {
	var b [4]byte
	for i := range b {
		part, rest, more := strings.Cut(s, ".")
		n, err := strconv.ParseUint(part, 10, 8)
		if err != nil || more != (i < 3) {
			return netip.Addr{}
		}
		b[i], s = byte(n), rest
	}
	return netip.AddrFrom4(b)
}
