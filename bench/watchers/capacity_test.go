package watchers

import (
	"strings"
	"testing"
)

func TestClientCountIsLimitedByMemoryAndFileDescriptors(t *testing.T) {
	for _, c := range []struct {
		capacity capacity
		want     int
		reason   string
	}{
		{capacity{memory: 24 << 30, files: 20_000}, full.clients, ""},
		{capacity{memory: 24 << 30, files: 4096}, 21_504, "4096 files"},
		{capacity{memory: 6 << 30, files: 20_000}, 35_491, "6144 MiB"},
		{capacity{memory: 1 << 30, files: 20_000}, 0, "1024 MiB"},
	} {
		n, reason := c.capacity.clients(&full)
		if n != c.want || (reason == "") != (c.reason == "") || !strings.Contains(reason, c.reason) {
			t.Errorf("%+v: clients = %d, %q; want %d, %q", c.capacity, n, reason, c.want, c.reason)
		}
	}
	machine, err := machineCapacity()
	if err != nil || machine.memory < 1<<20 || machine.files < 10 {
		t.Errorf("machineCapacity = %+v, %v; want at least 1 MiB and 10 files", machine, err)
	}
}
