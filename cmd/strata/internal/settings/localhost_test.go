package settings

import (
	"testing"

	"github.com/strata-coord/strata/server"
)

func TestOnlyUnsetZKListenAlsoBindsIPv6Loopback(t *testing.T) {
	t.Chdir(t.TempDir())
	for desc, x := range map[string]struct {
		name, file string
		args       []string
		want       bool
	}{
		"member":           {"serve", "", nil, true},
		"agent":            {"agent", "", nil, true},
		"default as flag":  {"serve", "", []string{"--zk-listen=127.0.0.1:2181"}, false},
		"default in file":  {"agent", "zk-listen: 127.0.0.1:2181", nil, false},
		"disabled":         {"agent", "", []string{"--zk-listen="}, false},
		"port in zoo.cfg":  {"serve", "clientPort=2181\nclientPortAddress=127.0.0.1", nil, false},
		"no zoo.cfg ports": {"serve", "tickTime=2000", nil, true},
	} {
		t.Run(desc, func(t *testing.T) {
			c, _ := check(t, x.name, x.file, x.args...)
			if got := c.effects(t)["server"].(server.Config).ZK.AlsoIPv6Loopback; got != x.want {
				t.Errorf("AlsoIPv6Loopback = %v, want %v", got, x.want)
			}
		})
	}
}
