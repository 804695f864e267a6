package memlimit

import (
	"testing"
	"testing/fstest"
)

func TestDetectReturnsLowestLimit(t *testing.T) {
	const v1, v2 = "sys/fs/cgroup/memory/", "sys/fs/cgroup/"
	for name, x := range map[string]struct {
		cgroups, env string
		files        map[string]string
		want         int64
	}{
		"no cgroups":     {},
		"GOMEMLIMIT":     {env: "256MiB", want: 256 << 20},
		"GOMEMLIMIT off": {"0::/", "off", map[string]string{v2 + "memory.max": "500"}, 500},
		"cgroup is less": {"0::/", "1GiB", map[string]string{v2 + "memory.max": "500"}, 500},
		"v2 unlimited":   {"0::/a", "", map[string]string{v2 + "a/memory.max": "max\n"}, 0},
		"v2 ancestor": {"0::/a/b\n", "",
			map[string]string{v2 + "a/b/memory.max": "900\n", v2 + "a/memory.max": "700\n"}, 700},
		"only memory.high": {"0::/", "",
			map[string]string{v2 + "memory.max": "max\n", v2 + "memory.high": "600\n"}, 600},
		"memory.high is less": {"0::/", "",
			map[string]string{v2 + "memory.max": "700\n", v2 + "memory.high": "600\n"}, 600},
		"memory.max is less": {"0::/", "",
			map[string]string{v2 + "memory.max": "500\n", v2 + "memory.high": "600\n"}, 500},
		"v1 unlimited": {"4:memory:/\n", "",
			map[string]string{v1 + "memory.limit_in_bytes": "9223372036854771712\n"}, 0},
		"v1 container": {"5:cpu:/other\n4:blkio,memory:/docker/1\n0::/\n", "",
			map[string]string{v1 + "memory.limit_in_bytes": "800\n"}, 800},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(x.cgroups)}}
		for file, text := range x.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := detect(root, x.env); got != x.want {
			t.Errorf("%s: detect = %d, want %d", name, got, x.want)
		}
	}
}
