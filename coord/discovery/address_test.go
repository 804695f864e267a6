package discovery

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestCheckAddrAcceptsOnlyDialableAddresses(t *testing.T) {
	for _, addr := range []string{
		"10.0.0.5:1", "127.0.0.1:65535", "[::1]:80", "[2001:db8::1]:80", "[fe80::1%eth0]:80", "a:1",
		"db_1.example.com.:80", "bücher.example:80", "123456789012:80", "1.example:80",
		"[fe80::1%br-0_A.100]:80", "[fe80::1%12]:80", "[fe80::1%" + strings.Repeat("a", 63) + "]:80",
	} {
		if err := CheckAddr(addr); err != nil {
			t.Error(err)
		}
	}
	for reason, addrs := range map[string][]string{
		"wildcard": {":80", "0.0.0.0:80", "[::]:80", "[0:0::0]:80", "[::%eth0]:80",
			"[::ffff:0.0.0.0]:80"},
		"multicast": {"224.0.0.1:80", "[ff02::1]:80", "[::ffff:239.1.1.1]:80",
			"255.255.255.255:80"},
		"port from": {"a:0", "a:65536", "a:-1", "a:", "a:http", "0.0.0.0:0"},
		"HOST:PORT": {"", "a", "10.0.0.5", "::1:80", "http://a:80", "[::1:80"},
		"zone": {"[fe80::1]:80", "[fe80::1%a\nb]:80", "[fe80::1%a b]:80", "[2001:db8::1%a;]:80",
			"[::ffff:10.0.0.5%a\rb]:80", "[fe80::1%a\u2028]:80", "[fe80::1%a%b]:80",
			"[fe80::1%" + strings.Repeat("a", 64) + "]:80"},
		"host name": {"0:80", "0x0:80", "0.0:80", "0x0.0:80", "000.0.0.0:80", "10.0.0.256:80",
			"a b:80", "a..b:80",
			".:80", "*:80", "u@a:80", "${HOST}:80", "\xff:80", strings.Repeat("a", 64) + ":80",
			strings.Repeat("a.", 128) + ":80"},
	} {
		for _, addr := range addrs {
			err := CheckAddr(addr)
			if !errors.Is(err, tiers.ErrBadArguments) || !strings.Contains(err.Error(), reason) {
				t.Errorf("CheckAddr(%q) = %v, want %q", addr, err, reason)
			}
		}
	}
}

func TestDecodeFlagsUnusableAddresses(t *testing.T) {
	forms := []string{
		`{"addr":"[%s]:%d","state":"passing"}`,
		`{"serviceEndpoint":{"host":%q,"port":%d},"status":"ALIVE"}`,
		`{"id":"x","address":%q,"port":%d,"serviceType":"DYNAMIC"}`,
		`{"id":"x","address":%q,"sslPort":%d}`,
		`{"id":"x","address":%q,"port":%d,"payload":{"@class":"` + springClass + `"}}`,
	}
	check := func(name, data string) {
		t.Helper()
		i, ok := decode(name, []byte(data))
		if !ok || i.State != Critical || !strings.Contains(i.Why, "unusable") {
			t.Errorf("decode(%s, %s) = %+v, want a critical instance with an unusable address",
				name, data, i)
		}
	}
	for _, e := range []endpoint{
		{"0.0.0.0", 80}, {"::", 80}, {"", 80}, {"a", 0}, {"a", 65536}, {"a", -1}, {"ff02::1", 80},
		{"a b", 80}, {"fe80::1%a; b #", 80},
	} {
		for _, form := range forms {
			check("x", fmt.Sprintf(form, e.Host, e.Port))
		}
		check(fmt.Sprintf("[%s]:%d", e.Host, e.Port), "")
	}
	for _, data := range []string{"", `{"id":"x"}`} {
		check("x", data)
	}
	check("0.0.0.0:80", `{"addr":"","id":"0.0.0.0:80"}`)
	check("0.0.0.0", "")
	check("x", `{"addr":"[fe80::1%a;\nb #]:80"}`)
	check("x", `{"addr":"fe80::1%a;\nb #"}`)
	check("fe80::1%a; b", "text")
	check("notes.txt", "")
	for name, data := range map[string]string{
		"x": `{"addr":"","id":"x"}`, "opaque": "text",
		"y": `{"addr":"db.example"}`, "10.0.0.5": "",
	} {
		if i, _ := decode(name, []byte(data)); i.State != Passing {
			t.Errorf("decode(%s, %s) = %+v, want a passing instance", name, data, i)
		}
	}
}
