package agent

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// ZooKeeper clients distinguish null data from empty data.
func TestNullAndEmptyDataStayDistinct(t *testing.T) {
	values := map[string][]byte{
		"/null": nil, "/empty": {}, "/config/null": nil, "/config/empty": {},
	}
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, writer *Agent) {
		check := func(source string, a *Agent, paths ...string) {
			t.Helper()
			for _, path := range paths {
				v, err := a.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
				if err != nil || len(v.Data) > 0 || (v.Data == nil) != (values[path] == nil) {
					t.Errorf("%s: read %s = %#v, %v; want %#v", source, path, v.Data, err, values[path])
				}
			}
		}
		write := func(kind tiers.OpKind) {
			t.Helper()
			for path, data := range values {
				op := tiers.Op{
					Kind: kind, Path: path, Data: data, ACL: tiers.OpenACL, Version: tiers.AnyVersion,
				}
				_, err := tiers.Do(t.Context(), writer.Tier(), tiers.Txn{Ops: []tiers.Op{op}})
				if err != nil {
					t.Fatal(err)
				}
			}
			<-time.After(time.Second)
		}
		write(tiers.OpCreate)
		relay := c.relay(1)
		defer c.closeAgent(relay)
		cfg := Config{
			Members: []string{relay.Addr().String()}, Mirror: []string{"/config"}, Dir: t.TempDir(),
			Network: c.net.Host("10.0.1.2"),
		}
		relayed, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		for _, source := range []string{"first read", "after an update"} {
			for path, data := range values {
				check(source, writer, path)
				check(source+" through a relay", relayed, path)
				if values[path] = nil; data == nil {
					values[path] = []byte{}
				}
			}
			write(tiers.OpSetData)
		}
		c.kill(0)
		<-time.After(time.Minute)
		check("offline cache", relayed, "/config/null", "/config/empty")
		c.closeAgent(relayed)
		cfg.Members = c.addrs // unreachable
		check("disk cache", c.open(cfg), "/config/null", "/config/empty")
	})
}
