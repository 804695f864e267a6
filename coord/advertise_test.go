package coord

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestDefaultAdvertiseAddressReplacesWildcardHost(t *testing.T) {
	if a, err := defaultAdvertiseAddress("127.0.0.1:7400"); err != nil || a != "127.0.0.1:7400" {
		t.Errorf("defaultAdvertiseAddress(127.0.0.1:7400) = %q, %v, want it unchanged", a, err)
	}
	a, err := defaultAdvertiseAddress("[::]:7400")
	if err != nil {
		t.Logf("this host has no routable address: %v", err)
		return
	}
	host, port, err := net.SplitHostPort(a)
	if ip := net.ParseIP(host); err != nil || port != "7400" || ip == nil || ip.IsUnspecified() ||
		ip.IsLoopback() {
		t.Errorf("defaultAdvertiseAddress([::]:7400) = %q, %v, want a routable address with port 7400",
			a, err)
	}
}

func TestParseAddressesSplitsListsAndExplainsInvalidAddresses(t *testing.T) {
	got, err := ParseAddresses([]string{"10.0.0.1:7400", " a:1 ", "", "b:1, [fd00::1]:2,,"})
	if want := []string{"10.0.0.1:7400", "a:1", "b:1", "[fd00::1]:2"}; err != nil ||
		!slices.Equal(got, want) {
		t.Errorf("ParseAddresses = %q, %v, want %q", got, err, want)
	}
	for bad, cause := range map[string]string{
		"10.0.0.1": "missing port", "fd00::1:7400": "too many colons",
		"http://a:7400": "without a URL scheme", ":7400": "invalid host", "a b:7400": "invalid host",
		"a:74oo": "invalid port", "a:": "invalid port", "a:70000": "invalid port",
	} {
		_, err := ParseAddresses([]string{"ok:1," + bad})
		if message := fmt.Sprint(err); !strings.Contains(message, cause) || !strings.Contains(message,
			strconv.Quote(bad)) {
			t.Errorf("ParseAddresses(%q) = %v, want an error with %q", bad, err, cause)
		}
	}
}

func TestClientAddressReplacesWildcardWithAdvertisedHost(t *testing.T) {
	for _, c := range []struct{ listens, advertise, want string }{
		{"", "10.0.0.1:7400", ""},
		{"127.0.0.1:2181", "10.0.0.1:7400", "127.0.0.1:2181"},
		{"zk.example:2181", "10.0.0.1:7400", "zk.example:2181"},
		{"0.0.0.0:2181", "10.0.0.1:7400", "10.0.0.1:2181"},
		{":2181", "[fd00::1]:7400", "[fd00::1]:2181"},
		{"[::]:2181", "a.example:7400", "a.example:2181"},
	} {
		if got := clientAddress(c.listens, c.advertise); got != c.want {
			t.Errorf("clientAddress(%q, %q) = %s, want %s", c.listens, c.advertise, got, c.want)
		}
	}
	got := clientAddress("0.0.0.0:2181", "127.0.0.1:7400")
	if host, port, err := net.SplitHostPort(got); err != nil || port != "2181" ||
		isUnspecified(host) {
		t.Errorf("clientAddress(0.0.0.0:2181, loopback) = %q, %v, want a specific host with port 2181",
			got, err)
	}
}
