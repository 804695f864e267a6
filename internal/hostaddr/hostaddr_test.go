package hostaddr

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestWildcardHostResolvesToBestLocalAddress(t *testing.T) {
	const multihomed = "127.0.0.1 ::1 fe80::1 2001:db8::1 10.0.0.5 10.1.0.5"
	for _, x := range []struct{ name, addr, facing, local, want string }{
		{"cluster-facing", "[::]:80", "10.1.0.5", multihomed, "10.1.0.5:80"},
		{"cluster-facing IPv6", ":80", "2001:db8::1", multihomed, "[2001:db8::1]:80"},
		{"IPv4 listener", "0.0.0.0:80", "2001:db8::1", multihomed, "10.0.0.5:80"},
		{"behind a relay", "[::]:80", "10.9.9.9", multihomed, "10.0.0.5:80"},
		{"local member", "[::]:80", "127.0.0.1", multihomed, "10.0.0.5:80"},
		{"IPv6 host", "[::]:80", "", "::1 2001:db8::1", "[2001:db8::1]:80"},
		{"loopback only", "[::]:80", "127.0.0.1", "127.0.0.1 ::1", "127.0.0.1:80"},
		{"network not up", "[::]:80", "", "127.0.0.1 fe80::1", ""},
		{"wrong family", "0.0.0.0:80", "2001:db8::1", "127.0.0.1 2001:db8::1", ""},
	} {
		var local []netip.Addr
		for ip := range strings.FieldsSeq(x.local) {
			local = append(local, netip.MustParseAddr(ip))
		}
		facing, _ := netip.ParseAddr(x.facing)
		got, err := resolveWildcard(x.addr, facing, local)
		if got != x.want || errors.Is(err, tiers.ErrBadArguments) != (x.want == "") {
			t.Errorf("%s: got %q, %v; want %q", x.name, got, err, x.want)
		}
	}
}
