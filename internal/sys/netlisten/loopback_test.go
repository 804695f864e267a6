package netlisten

import (
	"net/netip"
	"strings"
	"testing"
)

func TestLoopbackAddressIsRejectedWithRemotePeers(t *testing.T) {
	ip := netip.MustParseAddr
	hosts := map[string][]netip.Addr{
		"one": {ip("127.0.1.1")}, "two": {ip("10.0.0.2")}, "both": {ip("::1"), ip("10.0.0.1")},
	}
	for _, c := range []struct{ bind, advertise, peers, want string }{
		{"one:1", "", "one:1 two:1", "one:1 resolves to the loopback address 127.0.1.1"},
		{"one:1", "", "unknown:1 10.0.0.3:1", "the peer 10.0.0.3:1"},
		{"[::1]:1", "", "two:1", "::1"},
		{"0.0.0.0:1", "one:1", "two:1", "127.0.1.1"},
		{"one:1", "10.0.0.1:1", "two:1", "127.0.1.1"},
		{"127.0.0.1:1", "10.0.0.1:1", "two:1", "advertises 10.0.0.1:1"},
		{"127.0.0.1:1", "10.0.0.1:1", "unknown:1", "bind address 127.0.0.1:1"},
		{"127.0.0.1:1", "unknown:1", "", "advertises unknown:1"},
		{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3", ""},
		{"0.0.0.0:1", "10.0.0.1:1", "two:1", ""},
		{"one:1", "", "one:2 127.0.0.1:3 unknown:1", ""},
		{"one:1", "", "", ""},
		{"both:1", "", "two:1", ""},
		{"unknown:1", "", "two:1", ""},
		{":1", "", "two:1", ""},
	} {
		err := checkLoopback(c.bind, c.advertise, strings.Fields(c.peers),
			func(host string) []netip.Addr { return hosts[host] })
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("checkLoopback(%+v) = %v, want %q", c, err, c.want)
		}
	}
}
