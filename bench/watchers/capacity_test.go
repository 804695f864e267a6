package watchers

import (
	"strings"
	"testing"
)

func TestClientCountIsLimitedByMemoryAndFileDescriptors(t *testing.T) {
	for _, c := range []struct {
		capacity  capacity
		part      part
		maxAgents int
		want      int
		reason    string
	}{
		{capacity{24 << 30, 20_000}, part{strata, 100_000}, 0, 100_000, ""},
		{capacity{24 << 30, 20_000}, part{zooKeeper, 100_000}, 0, 100_000, ""},
		{capacity{24 << 30, 4096}, part{zooKeeper, 100_000}, 0, 21_504, "4096 files"},
		{capacity{24 << 30, 4096}, part{strata, 100_000}, 0, 58_368, "4096 files"},
		{capacity{6 << 30, 20_000}, part{strata, 100_000}, 0, 35_491, "6144 MiB"},
		{capacity{1 << 30, 20_000}, part{strata, 100_000}, 0, 0, "1024 MiB"},
		{capacity{24 << 30, 20_000}, part{goClients, 10_000}, 0, 2480, "1250 agents"},
		{capacity{24 << 30, 20_000}, part{goClients, 10_000}, 10_000, 10_000, ""},
		{capacity{24 << 30, 1 << 20}, part{goClients, 10_000}, 0, 10_000, ""},
	} {
		p := full
		p.maxAgents = c.maxAgents
		n, reason := c.capacity.clients(&p, c.part)
		if n != c.want || (reason == "") != (c.reason == "") || !strings.Contains(reason, c.reason) {
			t.Errorf("%+v, %v: clients = %d, %q; want %d, %q", c.capacity, c.part, n, reason, c.want,
				c.reason)
		}
	}
	machine, err := machineCapacity()
	if err != nil || machine.memory < 1<<20 || machine.files < 10 {
		t.Errorf("machineCapacity = %+v, %v; want at least 1 MiB and 10 files", machine, err)
	}
}
