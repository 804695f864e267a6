package coord

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestConfigZnodeListsConfiguredZooKeeperServerAddresses(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		var nodes []*Node
		var join []string
		for _, c := range []Config{
			{Name: "server.0", ServerSpec: "a:2888:3999"},
			{Name: "server.20", ServerSpec: "b:2888:3888;2181"},
			{Name: "server.7", ServerSpec: "c:2888:3888;2181", ClientAddress: NoClientAddress},
			{Name: "server.9", ServerSpec: "d:2888:3888", ClientAddress: "public:2181"},
		} {
			c.Dir, c.Join, c.BootstrapExpect = t.TempDir(), join, 4
			n := w.addNode(c)
			nodes, join = append(nodes, n), append(join, n.Addr().String())
		}
		ready(t, nodes...)
		lines := []string{
			"server.0=a:2888:3999:participant\n",
			"server.7=c:2888:3888:participant\n",
			"server.9=d:2888:3888:participant;public:2181\n",
			"server.20=b:2888:3888:participant;0.0.0.0:2181\n",
		}
		until(t, "the specs are published", func() bool {
			return strings.HasPrefix(string(readConfigZnode(t, nodes[0]).Data),
				strings.Join(lines, "")+"version=")
		})
		if id := nodes[0].Number("server.20"); id != 20 {
			t.Errorf("Number(server.20) = %d, want 20", id)
		}
		v := reconfigure(t, nodes[0], tiers.Reconfig{Leaving: "20"})
		if want := strings.Join(lines[:3], "") + "version="; !strings.HasPrefix(string(v.Data),
			want) {
			t.Errorf("configuration after removing server 20 = %q, want %q", v.Data, want)
		}
	})
}
