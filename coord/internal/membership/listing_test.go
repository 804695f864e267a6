package membership

import (
	"maps"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/tiers/strong"
)

func TestServerIDsAreUnique(t *testing.T) {
	got := ServerIDs([]strong.Registered{
		{Number: 1, Name: "server.3"}, {Number: 2, Name: "server.4"}, {Number: 3, Name: "extra"},
		{Number: 4, Name: "server.03"}, {Number: 9, Name: "last"},
	})
	if want := (map[uint32]int64{1: 3, 2: 4, 3: 5, 4: 6, 9: 9}); !maps.Equal(got, want) {
		t.Errorf("ServerIDs = %v, want %v", got, want)
	}
}

func TestPublishedServerAddressReplacesWildcardHost(t *testing.T) {
	m := &Peer{spec: "0.0.0.0:2888:3888"}
	for before, want := range map[string]string{"zk1": "zk1", "10.0.0.9": "10.0.0.1"} {
		if s := m.listed("10.0.0.1", "2888", []ensemble.Peer{{Host: before}}); s.Peers[0].Host != want {
			t.Errorf("listing after %s = %v, want host %s", before, s, want)
		}
	}
}

func TestLongestAddressesFitInGossipMetadata(t *testing.T) {
	half := strings.Repeat("x", MaxClientAddress/2)
	meta := &gossipMeta{Role: Replica, Cluster: "0123456789abcdef", Client: half}
	if b, err := encodeMeta(meta, Release{Version: half, TLS: "optional"}, half); err != nil ||
		len(b) > maxMeta {
		t.Errorf("metadata has %d bytes, error %v; want at most %d", len(b), err, maxMeta)
	}
}

func TestClientAddressComesFromOptionOrServerSpec(t *testing.T) {
	for _, c := range []struct{ spec, client, want string }{
		{"h:2888:3888;2181", "", "0.0.0.0:2181"},
		{"h:2888:3888;c:2181", "", "c:2181"},
		{"h:2888:3888;c:2181", "other:1", "other:1"},
		{"h:2888:3888;c:2181", NoClient, ""},
	} {
		if l, err := NewListing(c.spec, c.client); err != nil || l.Client != c.want {
			t.Errorf("NewListing(%q, %q) = %+v, %v; want client %q", c.spec, c.client, l, err, c.want)
		}
	}
	for addr, want := range map[string]bool{
		"h:2181": true, ":2181": true, "[::1]:2181": true, "h": false, "h:x": false, "a;b:2181": false,
	} {
		if got := ValidClientAddress(addr); got != want {
			t.Errorf("ValidClientAddress(%q) = %v, want %v", addr, got, want)
		}
	}
}
